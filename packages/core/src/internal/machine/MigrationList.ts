/** The list of migrations in the definition of a state on disk. */
import type { Migration } from "../../OnDisk.ts"

/** The metadata of every snapshot has a hash for each migration. */
const maxMigrations = 2_000
/** A migration is one message and one entry. */
const maxMigrationBytes = 512 * 1024
const maxNameLength = 100

/** Such as "migration 3 (0002_prices)". */
export const describeMigration = ({
  name,
  position
}: Pick<Migration, "name"> & { readonly position: number }): string =>
  name === undefined ? `migration ${position}` : `migration ${position} (${name})`

/** Throws if the list exceeds a limit. */
export const checkMigrations = (machine: string, list: ReadonlyArray<Migration>): void => {
  if (list.length > maxMigrations)
    throw new Error(`${machine} has ${list.length} migrations; at most ${maxMigrations} are allowed`)
  for (const [at, { name, sql }] of list.entries()) {
    const where = `${machine}: ${describeMigration({ name, position: at + 1 })}`
    const bytes = new TextEncoder().encode(JSON.stringify(sql)).byteLength
    if (bytes > maxMigrationBytes)
      throw new Error(
        `${where} takes ${bytes} bytes; at most ${maxMigrationBytes} are allowed. Split it, or load data with commands`
      )
    if (name !== undefined && name.length > maxNameLength)
      throw new Error(`${where} has a name of more than ${maxNameLength} characters; shorten it`)
  }
}
