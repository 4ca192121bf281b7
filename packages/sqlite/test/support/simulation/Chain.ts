/**
 * Three releases of a SQL machine whose handler gives another result each time it runs. Each command appends
 * a link with a random token and the token before it, so the table shows the order of all commands, and which
 * evaluation of each took effect.
 */
import { randomUUID } from "node:crypto"
import type { EvaluationMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

export type Link = {
  readonly position: number
  readonly id: string
  readonly token: string
  readonly previous: string
  /**
   * Copied from the link before. The migration changes it in all links, so an older evaluation must not
   * follow it.
   */
  readonly currency: string
  /** The release whose handler has written it. */
  readonly release: number
  readonly note?: string | null
}

export const readLast = (sql: SqlMachine.ReadSql, count: number): ReadonlyArray<Link> =>
  sql.all<Link>`SELECT * FROM links ORDER BY position DESC LIMIT ${count}`

export const firstToken = "first"

const createLinks = `
  CREATE TABLE links (position INTEGER PRIMARY KEY, id TEXT, token TEXT, previous TEXT, currency TEXT, release INT, randomInt INT);
  INSERT INTO links VALUES (0, '', '${firstToken}', '', 'DEM', 1, 0)`

const addNotes = "ALTER TABLE links ADD note TEXT; UPDATE links SET currency = 'EUR'"

const payload = { id: Schema.String, timerMillis: Schema.NullOr(Schema.Int) }
const withNote = { ...payload, note: Schema.optionalKey(Schema.String) }
type Payload = Schema.Struct.Type<typeof payload>

/** The success is the new token. The error is the last one, which makes that call a read. */
const signature = { payload, success: Schema.String, error: Schema.String }

export const toTimerId = (id: string): string => `timer of ${id}`

/** Tokens have one length, and the seed decides SQL's `random()`, so a seed still repeats its run. */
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

class Edited extends SqlMachine.Service<Edited>()("test/Chain", {
  migrations: [createLinks],
  commands: { Append: { ...signature, apply: (sql, command, meta) => append(2, sql, command, meta) } }
}) {}

class WithNotes extends SqlMachine.Service<WithNotes>()("test/Chain", {
  migrations: [createLinks, addNotes],
  commands: {
    Append: {
      ...signature,
      payload: withNote,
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
 * For the clients: the newest payload, but the first schema, since invariants are checked only after the last
 * migration.
 */
export class Chain extends SqlMachine.Service<Chain>()("test/Chain", {
  migrations: [createLinks],
  commands: {
    Append: { ...signature, payload: withNote, apply: (sql, command, meta) => append(1, sql, command, meta) }
  }
}) {}
