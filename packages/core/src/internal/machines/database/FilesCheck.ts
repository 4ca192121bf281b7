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
  if (section === undefined || snapshot?.removed?.some(({ name }) => name === section.name)) return undefined
  const list = machines.find(({ name }) => name === section.name)?.migrations?.list ?? []
  return MigrationHistory.findChanged(section.name, section.migrations!, list)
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
  const { migrations, name } = machines.find((each) => each.name === disk.machine)!
  if (migrations === undefined) return
  const isInDoubt = (section: Section | undefined): section is Section =>
    section?.name === name &&
    section.migrations?.imported !== undefined &&
    section.migrations.hashes.length < section.migrations.imported
  if (disk.position === undefined && snapshot !== undefined && isInDoubt(snapshot.machines?.at(-1)))
    yield* DatabaseReplicas.restoreFromStore(
      DatabaseReplicas.make(machines, disk),
      disk,
      snapshots,
      snapshot.lastIndex
    )
  const meta = disk.position?.meta
  const section = meta?.machines?.[0]
  if (!isInDoubt(section)) return
  const count = section.migrations!.imported!
  const differences = yield* SnapshotRestorer.attempt(meta!, () =>
    count > migrations.list.length
      ? [`the machine has only ${migrations.list.length}`]
      : migrations.compareSchema(disk.files.state, count)
  )
  if (differences.length === 0) return
  const detail = differences.join("; ")
  return yield* new IncompatibleSchema({
    machine: name,
    version: section.version,
    detail,
    importedMigrations: count
  })
})

/**
 * The machines in memory reach the position of the files through the log, so it must have that very entry.
 */
export const checkPosition = (store: Store, { lastIndex, lastTerm }: SnapshotMeta, snapshotIndex = 0) => {
  if (lastIndex <= snapshotIndex || hasEntry(store.recovered, { index: lastIndex, term: lastTerm }))
    return Effect.void
  const detail = `the state files end with the entry at index ${lastIndex} of term ${lastTerm}, which is not in the log`
  return toDamageError(store.directory!, detail)
}
