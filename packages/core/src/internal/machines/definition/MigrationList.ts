/**
 * The limits on the list of migrations in a SQL machine's definition, and the names that migrations have in
 * messages. A migration's _number_ is its place in the list, counted from 1. Logs and statuses have it in the
 * field `position`. A _batch_ is a run of consecutive migrations that is applied as one log entry.
 */
import type { Migration } from "../model/DatabasePort.ts"
import type { MigrationBatch } from "../model/PeerMessage.ts"

/** The list is limited because the metadata of every snapshot has a hash for each migration. */
const maxMigrations = 2_000
/**
 * The largest batch, and so also the largest single migration. The pending migrations of a release travel to
 * the leader in one message, and become one entry.
 */
export const maxBatchBytes = 512 * 1024
const maxNameLength = 100

/** Such as "migration 3 (0002_prices)". */
export const describeMigration = ({
  name,
  position
}: {
  readonly name: string | null | undefined
  readonly position: number
}): string => (typeof name === "string" ? `migration ${position} (${name})` : `migration ${position}`)

/** Such as "migrations 3 to 5". */
export const describeBatch = ({ migrations, position }: MigrationBatch): string =>
  migrations.length === 1
    ? describeMigration({ name: migrations[0]!.name, position })
    : `migrations ${position} to ${position + migrations.length - 1}`

/** The size with which a migration counts against `maxBatchBytes`. */
export const measureBytes = (migration: Migration): number =>
  new TextEncoder().encode(JSON.stringify(migration)).byteLength

/** Throws if the list exceeds a limit. */
export const checkMigrations = (machine: string, list: ReadonlyArray<Migration>): void => {
  if (list.length > maxMigrations)
    throw new Error(`${machine} has ${list.length} migrations; at most ${maxMigrations} are allowed`)
  for (const [at, { name, sql }] of list.entries()) {
    const where = `${machine}: ${describeMigration({ name, position: at + 1 })}`
    const bytes = measureBytes({ name, sql })
    if (bytes > maxBatchBytes)
      throw new Error(
        `${where} takes ${bytes} bytes; at most ${maxBatchBytes} are allowed. Split it, or load data with commands`
      )
    if (name !== undefined && name.length > maxNameLength)
      throw new Error(`${where} has a name longer than ${maxNameLength} characters; shorten it`)
  }
}
