/**
 * The migrations that a state on disk has had. The history is replicated state: only `Migration` entries change it, and
 * snapshots contain it.
 *
 * An entry carries the text of its migration, so a binary whose list lacks it applies it too. The hash of a migration covers
 * its predecessors, and the entry names their hash. So a duplicate, or the entry of a release with another list, has no effect.
 */
import * as Schema from "effect/Schema"
import type { Migration } from "../../OnDisk.ts"
import { MigrationChanged, MigrationFailed } from "../../RaftError.ts"
import type { Machine } from "../machine/Machine.ts"
import { describeMigration } from "../machine/MigrationList.ts"
import type { NewEntry } from "../model/LogEntry.ts"
import { ProposedMigration } from "../model/RaftMessage.ts"
import type { MachineStatus } from "../model/RaftStatus.ts"
import type { MigrationHistory } from "../model/Snapshot.ts"
import * as StateDigest from "../model/StateDigest.ts"

/** Every commit of the state stores the history, so it must stay small. The oldest failure is dropped first. */
const maxFailures = 8
const maxErrorLength = 500

export const empty: MigrationHistory = { hashes: [], failures: [] }

/** The payload of a `Migration` entry, as JSON. "Retry" is an operator's request to forget the failures. */
const Change = Schema.Union([ProposedMigration, Schema.Literal("Retry")])
export const decodeChange = Schema.decodeSync(Schema.fromJsonString(Change))

export const toEntry = (machine: Pick<Machine, "id">, change: typeof Change.Type): NewEntry => ({
  kind: "Migration",
  machine: machine.id,
  payload: new TextEncoder().encode(JSON.stringify(change))
})

/** Git changes line endings on some systems, which must not count as an edit. Nor does a new name. */
const computeHash = ({ previousHash, sql }: ProposedMigration): number =>
  StateDigest.ofBytes(new TextEncoder().encode(sql.replaceAll("\r\n", "\n")), previousHash)

/** A migration in the list of this binary. */
export interface Listed {
  readonly migration: ProposedMigration
  readonly hash: number
}

export const hashList = (list: ReadonlyArray<Migration>): ReadonlyArray<Listed> => {
  let previousHash = 0
  return list.map(({ name, sql }, at) => {
    const migration = { position: at + 1, previousHash, ...(name !== undefined && { name }), sql }
    previousHash = computeHash(migration)
    return { migration, hash: previousHash }
  })
}

/** Whether its position is taken or it has failed, so that its entry would have no effect. */
export const isSettled = ({ failures, hashes }: MigrationHistory, migration: ProposedMigration): boolean => {
  const hash = computeHash(migration)
  return migration.position <= hashes.length || failures.some((failure) => failure.hash === hash)
}

/** Returns the history after a `Migration` entry. `run` changes the state, or returns why that has failed on all nodes alike. */
export const applyEntry = (
  history: MigrationHistory,
  payload: Uint8Array,
  run: (migration: ProposedMigration) => string | undefined
): MigrationHistory => {
  const change = decodeChange(new TextDecoder().decode(payload))
  if (change === "Retry") return { ...history, failures: [] }
  const { failures, hashes, imported = 0 } = history
  const { name = null, position, previousHash } = change
  const isNext = position === hashes.length + 1 && previousHash === (hashes.at(-1) ?? 0)
  if (!isNext || isSettled(history, change)) return history
  const hash = computeHash(change)
  const error = position <= imported ? undefined : run(change)
  if (error === undefined) return { ...history, hashes: [...hashes, hash], lastName: name, failures: [] }
  const failure = { hash, name, error: error.slice(0, maxErrorLength).toWellFormed() }
  return { ...history, failures: [...failures, failure].slice(-maxFailures) }
}

/** The error for the first migration of the list that is not the applied one. Either list may be the longer one. */
export const findChanged = (
  machine: string,
  { hashes }: MigrationHistory,
  list: ReadonlyArray<Listed>
): MigrationChanged | undefined => {
  const changed = list.slice(0, hashes.length).find(({ hash }, at) => hash !== hashes[at])
  return changed && new MigrationChanged({ machine, migration: describeMigration(changed.migration) })
}

export const findFailure = (
  machine: string,
  { failures }: MigrationHistory,
  { hash, migration }: Listed
): MigrationFailed | undefined => {
  const failure = failures.find((each) => each.hash === hash)
  return (
    failure &&
    new MigrationFailed({ machine, migration: describeMigration(migration), detail: failure.error })
  )
}

export const toStatus = (
  { failures, hashes, lastName = null }: MigrationHistory,
  listed: number
): NonNullable<MachineStatus["migrations"]> => ({
  applied: hashes.length,
  lastName,
  listed,
  failed: failures.map(({ error, name }) => ({ name, error }))
})
