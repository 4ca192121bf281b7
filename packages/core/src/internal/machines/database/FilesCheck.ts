/** Checks at startup that a stored database fits the migrations of this binary, and the node's log. */
import * as Effect from "effect/Effect"
import { IncompatibleSchema } from "../../../RaftError.ts"
import type { Section, SnapshotMeta } from "../model/SnapshotMeta.ts"
import type { SnapshotStore } from "../../raft/ports/RaftStorage.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import { hasEntry } from "../checks/SchemaCheck.ts"
import type { Machine } from "../definition/Machine.ts"
import * as DatabaseReplicas from "./DatabaseReplicas.ts"
import type { DatabaseFiles } from "./DatabaseFiles.ts"
import * as MigrationHistory from "./MigrationHistory.ts"
import { type Store, toDamageError } from "../model/Store.ts"

/** Migrations that are only in the log are compared when they are applied (see Migrator). */
export const checkMigrations = (
  { snapshot }: Store["recovered"],
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles | undefined
) => {
  const section = (disk?.position?.meta ?? snapshot)?.machines?.find((each) => each.migrations !== undefined)
  if (section?.migrations === undefined || snapshot?.removed?.some(({ name }) => name === section.name))
    return undefined
  const list = machines.find(({ name }) => name === section.name)?.migrations?.list ?? []
  return MigrationHistory.findChanged(section.name, section.migrations, list)
}

/** How many migrations an imported state of this machine is said to have had, if some have no hash yet. */
const findUncheckedImport = (machine: string, section: Section | undefined) => {
  if (section?.name !== machine || section.migrations === undefined) return undefined
  const { hashes, imported = 0 } = section.migrations
  return hashes.length < imported ? { count: imported, version: section.version } : undefined
}

/**
 * Compares an imported state with the schema of the migrations that it is said to have had, until their
 * hashes are recorded. A restored backup is installed first.
 */
export const checkImported = Effect.fnUntraced(function* (
  snapshots: SnapshotStore,
  snapshot: SnapshotMeta | undefined,
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles
) {
  const name = disk.machine
  const migrations = machines.find((each) => each.name === name)?.migrations
  if (migrations === undefined) return
  // A snapshot has a section for each machine, and the database's is the last, because its files follow.
  if (
    disk.position === undefined &&
    snapshot !== undefined &&
    findUncheckedImport(name, snapshot.machines?.at(-1)) !== undefined
  )
    yield* DatabaseReplicas.restoreFromStore(
      DatabaseReplicas.make(machines, disk),
      disk,
      snapshots,
      snapshot.lastIndex
    )
  const meta = disk.position?.meta
  // The position in the files has only the database's own section.
  const unchecked = findUncheckedImport(name, meta?.machines?.[0])
  if (meta === undefined || unchecked === undefined) return
  const { count, version } = unchecked
  const differences = yield* SnapshotRestorer.attempt(meta, () =>
    count > migrations.list.length
      ? [`the machine has only ${migrations.list.length}`]
      : migrations.compareSchema(disk.files.state, count)
  )
  if (differences.length === 0) return
  const detail = differences.join("; ")
  return yield* new IncompatibleSchema({ machine: name, version, detail, importedMigrations: count })
})

/**
 * The machines in memory reach the position of the files through the log, so it must have that very entry.
 */
export const checkPosition = (store: Store, disk: DatabaseFiles, snapshotIndex = 0) => {
  if (disk.position === undefined) return Effect.void
  const { lastIndex, lastTerm } = disk.position.meta
  if (lastIndex <= snapshotIndex || hasEntry(store.recovered, { index: lastIndex, term: lastTerm }))
    return Effect.void
  const detail = `the state files end with the entry at index ${lastIndex} of term ${lastTerm}, which is not in the log`
  return toDamageError(disk.directory, detail)
}
