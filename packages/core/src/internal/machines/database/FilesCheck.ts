/**
 * The checks of a stored database that `MachineRecovery` runs at startup: the database must fit both the
 * migrations of this binary and the node's log. If a check fails, the node does not start.
 *
 * The position of the database's files is the snapshot metadata that was stored with their last commit. It
 * says which log entry they have reached. A _section_ is the part of such metadata that describes one state
 * machine.
 */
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

/**
 * Returns an error if this binary lists a different text for a migration that the database has already had.
 * The hashes of those come from the files, or from the snapshot if the files have no position. Migrations
 * that are only in the log are compared later, when they are applied (see `Migrator`).
 */
export const checkMigrations = (
  { snapshot }: Store["recovered"],
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles | undefined
) => {
  const meta = disk?.position?.meta ?? snapshot
  const section = meta?.machines?.find((each) => each.migrations !== undefined)
  if (section?.migrations === undefined) return undefined
  const isRemoved = snapshot?.removed?.some(({ name }) => name === section.name)
  if (isRemoved) return undefined
  const list = machines.find(({ name }) => name === section.name)?.migrations?.list ?? []
  return MigrationHistory.findChanged(section.name, section.migrations, list)
}

/**
 * If the section describes an imported database of this machine that `checkImported` must still check,
 * returns its version and the `count` of migrations that it is said to have had.
 */
const findUncheckedImport = (machine: string, section: Section | undefined) => {
  if (section?.name !== machine || section.migrations === undefined) return undefined
  const { hashes, imported = 0 } = section.migrations
  return hashes.length < imported ? { count: imported, version: section.version } : undefined
}

/**
 * Checks the schema of a database that was imported from outside the cluster. The operator has declared that
 * it already has the first migrations of the list, so the cluster will only record their hashes, and will not
 * run them. This check fails with `IncompatibleSchema` unless those migrations would have produced the same
 * schema. It is repeated at each start, until all their hashes are recorded.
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
  // An import arrives as a restored backup, which is a snapshot in the node's store. It must be installed in
  // the files before its schema can be read. The database's section is the last one in a snapshot.
  const isOnlyInSnapshot = disk.position === undefined && snapshot !== undefined
  if (isOnlyInSnapshot && findUncheckedImport(name, snapshot.machines?.at(-1)) !== undefined)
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
      ? [`the state machine's list of migrations has only ${migrations.list.length}`]
      : migrations.compareSchema(disk.files.state, count)
  )
  if (differences.length === 0) return
  const detail = differences.join("; ")
  return yield* new IncompatibleSchema({ machine: name, version, detail, importedMigrations: count })
})

/**
 * Fails if the files are ahead of the snapshot, but the log lacks the entry that they have reached. The
 * in-memory state machines catch up with the files by replaying the log, so it must have that entry, with the
 * same term.
 */
export const checkPosition = (store: Store, disk: DatabaseFiles, snapshotIndex = 0) => {
  if (disk.position === undefined) return Effect.void
  const { lastIndex, lastTerm } = disk.position.meta
  if (lastIndex <= snapshotIndex || hasEntry(store.recovered, { index: lastIndex, term: lastTerm }))
    return Effect.void
  const detail = `the state files end with the entry at index ${lastIndex} of term ${lastTerm}, which is not in the log`
  return toDamageError(disk.directory, detail)
}
