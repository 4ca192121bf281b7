/**
 * The _chain_ is a SQL machine whose handler gives another result each time it runs. That is allowed, because
 * only the leader runs a handler, and the log carries the writes of that run, its _evaluation_.
 * `ChainRuns.ts` simulates the chain while its three releases are deployed.
 *
 * Each command appends a _link_, a row with a new random token and the token of the link before it. So the
 * table shows the order of all commands, and which evaluation of each has taken effect. If an evaluation is
 * applied to another state than the one on which it ran, its link doesn't fit the one before it.
 */
import { randomUUID } from "node:crypto"
import type { EvaluationMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

export type Link = {
  readonly position: number
  /** The id of the command that has appended the link. */
  readonly id: string
  readonly token: string
  /** The token of the link that was the last one when the handler ran. */
  readonly previous: string
  /**
   * Copied from the link before. The second migration changes it in all links. So if a command is evaluated
   * before that migration and applied after it, its currency differs from that of the link before.
   */
  readonly currency: string
  /** The release whose handler has written it. */
  readonly release: number
  /** The column exists only after the second migration, and only release 3 writes it. */
  readonly note?: string | null
}

/** The last `count` links, newest first. */
export const readLast = (sql: SqlMachine.ReadSql, count: number): ReadonlyArray<Link> =>
  sql.all<Link>`SELECT * FROM links ORDER BY position DESC LIMIT ${count}`

/** The token of the link at position 0, with which every chain starts. */
export const firstToken = "first"

const createLinks = `
  CREATE TABLE links (position INTEGER PRIMARY KEY, id TEXT, token TEXT, previous TEXT, currency TEXT, release INT, randomInt INT);
  INSERT INTO links VALUES (0, '', '${firstToken}', '', 'DEM', 1, 0)`

const addNotes = "ALTER TABLE links ADD note TEXT; UPDATE links SET currency = 'EUR'"

/** Unless `timerMillis` is null, the command also sets a timer that appends another link after that time. */
const payload = { id: Schema.String, timerMillis: Schema.NullOr(Schema.Int) }
const payloadWithNote = { ...payload, note: Schema.optionalKey(Schema.String) }
type Payload = Schema.Struct.Type<typeof payload>

/**
 * A success is the new token. An error is the token of the last link, and its command changes nothing, so the
 * check can treat that call as a read.
 */
const signature = { payload, success: Schema.String, error: Schema.String }

/** The id of the command that the timer of the command `id` runs. */
export const toTimerId = (id: string): string => `timer of ${id}`

/**
 * The handler of all releases. It fails at random after it has written, in `release` out of 8 cases, so those
 * writes must be undone.
 *
 * The tokens are truly random, but a seed still repeats its run: all tokens have the same length, and the
 * decisions depend only on SQL's `random()`, which follows from the seed.
 */
const append = (
  release: number,
  sql: SqlMachine.Sql,
  { id, timerMillis }: Payload,
  meta: EvaluationMeta<Payload & { readonly _tag: "Append" }>
): { readonly success: string } | { readonly error: string } => {
  const last = readLast(sql, 1)[0]!
  const token = `${Date.now()}/${randomUUID().slice(-12)}`
  const { randomInt } = sql.get<{ randomInt: number }>`
    INSERT INTO links (id, token, previous, currency, release, randomInt)
    VALUES (${id}, ${token}, ${last.token}, ${last.currency}, ${release}, random() & 7) RETURNING randomInt`!
  // There are only eight keys, so a timer may replace an earlier one.
  if (timerMillis !== null)
    meta.schedule(
      "Append",
      { id: toTimerId(id), timerMillis: null },
      { after: timerMillis, key: `${randomInt}` }
    )
  return randomInt < release ? { error: last.token } : { success: token }
}

class First extends SqlMachine.Service<First>()("test/Chain", {
  migrations: [createLinks],
  commands: { Append: { ...signature, apply: (sql, command, meta) => append(1, sql, command, meta) } }
}) {}

/** Release 2 differs from the first only in its handler. */
class Edited extends SqlMachine.Service<Edited>()("test/Chain", {
  migrations: [createLinks],
  commands: { Append: { ...signature, apply: (sql, command, meta) => append(2, sql, command, meta) } }
}) {}

/** Release 3 adds a migration, and an optional field to the payload. */
class WithNotes extends SqlMachine.Service<WithNotes>()("test/Chain", {
  migrations: [createLinks, addNotes],
  commands: {
    Append: {
      ...signature,
      payload: payloadWithNote,
      apply: (sql, command, meta) => {
        const result = append(3, sql, command, meta)
        sql.run`UPDATE links SET note = ${command.note ?? null} WHERE position = (SELECT max(position) FROM links)`
        return result
      }
    }
  }
}) {}

export const releases = { 1: First, 2: Edited, 3: WithNotes }

/**
 * The definition that the clients and the workload use, whichever releases the nodes run. It has the newest
 * payload, so that clients can send notes. But it has only the first migration, because the simulator checks
 * an invariant only once all migrations of its machine have run.
 */
export class Chain extends SqlMachine.Service<Chain>()("test/Chain", {
  migrations: [createLinks],
  commands: {
    Append: {
      ...signature,
      payload: payloadWithNote,
      apply: (sql, command, meta) => append(1, sql, command, meta)
    }
  }
}) {}
