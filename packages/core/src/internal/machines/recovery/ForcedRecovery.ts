/**
 * Completes a _forced recovery_. When a cluster has lost its majority for good, an operator's tool appends an
 * entry to the log of a stopped survivor, which makes that node the only member (`MembershipRecovery`).
 * `MachineRecovery` calls this file before Raft starts, to do what the tool cannot.
 *
 * The lost cluster may have handed out log indexes that this log lacks, as revisions, lease ids and fencing
 * tokens. To avoid reusing them, the log must skip ahead, and continue after the index `continuesAfter`. A
 * log can skip indexes only with a snapshot, and the tool cannot take one, because it does not have the
 * application's state machines.
 *
 * If this work fails or the process crashes before the snapshot is committed, the next start tries again.
 */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Configurations from "../../raft/consensus/Configurations.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import type * as LogIndex from "../../raft/model/LogIndex.ts"
import * as Membership from "../../raft/model/Membership.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import * as Platform from "../model/Platform.ts"
import type { DatabaseFiles } from "../database/DatabaseFiles.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as CapturedSnapshot from "../../raft/snapshots/CapturedSnapshot.ts"
import * as ConsistencyCheck from "../checks/ConsistencyCheck.ts"
import * as MigrationPlan from "../database/MigrationPlan.ts"
import * as DatabaseReplica from "../database/DatabaseReplica.ts"
import * as DroppedFields from "../replica/DroppedFields.ts"
import * as DatabaseReplicas from "../database/DatabaseReplicas.ts"
import { completeMeta, type Replicas, type ReplicasSnapshot } from "../replica/Replicas.ts"
import type { Machine } from "../definition/Machine.ts"
import type { RecoveredState, Store } from "../model/Store.ts"
import { compareReplay } from "../checks/StartReplay.ts"

/** A recovery whose entry ends the log, and whose snapshot has not been written yet. */
interface Unfinished {
  readonly entry: LogEntry.LogEntry
  readonly recovery: Membership.MembershipRecovery
}

/** What the steps of `complete` work on. */
interface Workspace extends Unfinished {
  readonly store: Store
  /** The files of the database, if one of the state machines has any. */
  readonly disk: DatabaseFiles | undefined
  /** These replicas serve only to compute the snapshot. The node makes its own afterwards. */
  readonly replicas: Replicas
}

/**
 * If the log ends with an unfinished recovery, replays the log and writes a snapshot of the result at the
 * index `continuesAfter`. The log ends before that new snapshot, so `Snapshotting.reconcile` discards the log
 * when Raft starts, even after a crash in between.
 *
 * Returns the metadata of the store's newest snapshot, whether or not there was a recovery to complete.
 */
export const complete = Effect.fnUntraced(function* (
  store: Store,
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles | undefined,
  recorded: RecordedDigests | undefined
) {
  const { snapshot } = store.recovered
  const unfinished = findUnfinished(store.recovered)
  if (unfinished === undefined) return snapshot
  const { entry, recovery } = unfinished

  const replicas = yield* tryAtIndex(entry.index, () => DatabaseReplicas.make(machines, disk))
  if (snapshot !== undefined)
    yield* DatabaseReplicas.restoreFromStore(replicas, disk, store.snapshots, snapshot.lastIndex)
  const workspace: Workspace = { entry, recovery, store, disk, replicas }
  yield* replayLog(workspace, recorded)
  const meta = yield* writeSnapshot(workspace)
  yield* Effect.logWarning(
    `This node was recovered as a cluster of one on ${DateTime.formatIso(DateTime.makeUnsafe(recovery.atMillis))}. ` +
      `Its log ended at index ${entry.index}, and continues after ${meta.lastIndex}`
  )
  return meta
}, Effect.scoped)

const findUnfinished = (recovered: RecoveredState): Unfinished | undefined => {
  const lastBlock = recovered.blocks.at(-1)
  const entry = lastBlock && LogEntry.entryAt(lastBlock, LogEntry.lastIndex(lastBlock))
  if (entry?.kind !== "Configuration") return undefined
  const recovery = Membership.recoveryFromPayload(entry.payload)
  if (recovery === undefined) return undefined
  const isFinished = snapshotIndexOf(recovered) >= recovery.continuesAfter
  return isFinished ? undefined : { entry, recovery }
}

const snapshotIndexOf = ({ snapshot }: RecoveredState): number => snapshot?.lastIndex ?? 0

/**
 * Applies the entries after the stored snapshot.
 *
 * `StartCheck` will find nothing left to replay, and so could not notice that a handler was edited. That is
 * why this replay is compared with the `recorded` digests, and fails with `HistoryChanged` if it differs.
 */
const replayLog = Effect.fnUntraced(function* (workspace: Workspace, recorded: RecordedDigests | undefined) {
  const { replicas, store } = workspace
  const snapshotIndex = snapshotIndexOf(store.recovered)
  for (const block of store.recovered.blocks) {
    for (const entry of LogEntry.entries(block)) {
      if (entry.index <= snapshotIndex) continue
      const preparation = prepareFiles(workspace, entry)
      if (preparation !== undefined) yield* preparation
      yield* tryAtIndex(entry.index, () => replicas.routeEntry(entry))
      for (const finding of takeSqlFindings(replicas)) yield* Effect.logError(finding)
      if (entry.index === recorded?.index) yield* checkDigests(workspace, recorded)
    }
  }
})

/**
 * What a database's files must do before `entry` is applied, if anything. As in a running node, they run a
 * migration in advance, and are committed before the version of SQLite changes (see `MigrationPlan`).
 */
const prepareFiles = (workspace: Workspace, entry: LogEntry.LogEntry) => {
  const { disk, replicas } = workspace
  if (disk === undefined) return undefined
  const describe: DatabaseReplicas.Describe = (taken) => makeMetaAt(workspace, taken.clock.index, taken)
  const plan = MigrationPlan.make(replicas, entry, describe)
  if (plan !== undefined) return disk.prepareMigration(plan)
  if (!MigrationPlan.needsCommitBefore(replicas, entry)) return undefined
  return disk.commit(() => DatabaseReplicas.position(replicas, describe))
}

/** Removes and returns the messages that a SQL machine's `ReplayCheck` has queued for logging. */
const takeSqlFindings = (replicas: Replicas): ReadonlyArray<string> =>
  DatabaseReplica.find(replicas)?.replayCheck.takeFindings() ?? []

/** Compares the digests of the state machines that have replayed the entry at `expected.index`. */
const checkDigests = Effect.fnUntraced(function* ({ replicas, store }: Workspace, expected: RecordedDigests) {
  const { digests, index } = expected
  const savedIndex = (machine: string) => replicas.savedIndex(machine, snapshotIndexOf(store.recovered))
  const replayedNames = digests.map(({ machine }) => machine).filter((name) => savedIndex(name) < index)
  const captured = yield* tryAtIndex(index, () => replicas.digest(replayedNames))
  // No heartbeat can be delayed yet. With a clock that stands still, `compute` does not pause after slow
  // steps.
  const found = yield* ConsistencyCheck.compute(captured, () => 0)
  yield* compareReplay(found, expected, savedIndex, Platform.read())
})

/** Saves the replayed state as the snapshot at `continuesAfter`, and returns its metadata. */
const writeSnapshot = Effect.fnUntraced(function* (workspace: Workspace) {
  const { disk, entry, recovery, replicas, store } = workspace
  const describe: DatabaseReplicas.Describe = (taken) => makeMetaAt(workspace, recovery.continuesAfter, taken)
  const taken = yield* tryAtIndex(entry.index, () => DatabaseReplicas.snapshotWithoutFiles(replicas))
  const meta = describe(taken)
  const dropped = yield* DroppedFields.capture(replicas.all)
  if (dropped.size > 0)
    yield* Effect.logError(
      `The recovery drops ${DroppedFields.describe(dropped)}, which the state's Schema does not declare`
    )

  // With a database, the snapshot is a mark: it leaves the database out, and only refers to its files. So
  // those are committed first, and `markWriter` makes that commit durable before it writes anything.
  if (disk !== undefined) yield* disk.commit(() => DatabaseReplicas.position(replicas, describe))
  const openWriter =
    disk === undefined ? store.snapshots.writer({ meta, purpose: "Take" }) : disk.markWriter(meta)
  const writer = yield* openWriter
  const chunks = taken.chunks[Symbol.iterator]()
  while (true) {
    const chunk = yield* tryAtIndex(entry.index, () => chunks.next())
    if (chunk.done === true) break
    yield* writer.write(chunk.value)
  }
  yield* writer.commit
  return meta
})

/**
 * A snapshot's id usually ends with a random number, which tells apart two snapshots of one node at the same
 * index. A recovery needs none, because it commits only one snapshot.
 */
const fixedIdSuffix = 0

/** The metadata that presents `taken` as the state at `index`, with the forced membership. */
const makeMetaAt = (
  { entry, recovery }: Unfinished,
  index: LogIndex.LogIndex,
  taken: Omit<ReplicasSnapshot, "chunks">
) => {
  const membership = Membership.fromPayload(entry.payload)
  const configurations = Configurations.beginning({ index, membership })
  const raftMeta = CapturedSnapshot.makeMeta(recovery.by, fixedIdSuffix, configurations, {
    ...taken.clock,
    index
  })
  return completeMeta(raftMeta, taken)
}

/** Runs code of the state machines, and turns an exception into an error that names this index. */
const tryAtIndex = <A>(index: LogIndex.LogIndex, use: () => A) =>
  Effect.try({ try: use, catch: (cause) => SnapshotRestorer.failure(index, cause) })
