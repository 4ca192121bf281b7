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
import * as Snapshotter from "../../raft/snapshots/Snapshotter.ts"
import * as ConsistencyCheck from "../checks/ConsistencyCheck.ts"
import * as MigrationPlan from "../database/MigrationPlan.ts"
import * as DatabaseReplica from "../database/DatabaseReplica.ts"
import * as DatabaseReplicas from "../database/DatabaseReplicas.ts"
import { completeMeta, type ReplicasSnapshot } from "../replica/Replicas.ts"
import type { Machine } from "../definition/Machine.ts"
import type { Store } from "../model/Store.ts"
import { compareReplay } from "../checks/StartCheck.ts"

/**
 * If the log ends with an unfinished recovery, replays the log and writes a snapshot of the result at the
 * index `continuesAfter`. Returns the metadata of the newest snapshot in either case. The log then ends
 * before that snapshot, so `Snapshotting.reconcile` discards it when Raft starts, even after a crash in
 * between.
 *
 * `StartCheck` will find nothing left to replay, and so could not notice that a handler was edited. That is
 * why the replay here is compared with the `recorded` digests, and fails with `HistoryChanged` if it
 * differs.
 */
export const complete = Effect.fnUntraced(function* (
  { recovered, snapshots }: Store,
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles | undefined,
  recorded: RecordedDigests | undefined
) {
  const { blocks, snapshot } = recovered
  const lastBlock = blocks.at(-1)
  const lastEntry = lastBlock && LogEntry.entryAt(lastBlock, LogEntry.lastIndex(lastBlock))
  if (lastEntry?.kind !== "Configuration") return snapshot
  const recovery = Membership.recoveryFromPayload(lastEntry.payload)
  if (recovery === undefined) return snapshot
  const snapshotIndex = snapshot?.lastIndex ?? 0
  // An earlier start has already written the snapshot.
  if (snapshotIndex >= recovery.continuesAfter) return snapshot

  /** Runs code of the state machines, and turns an exception into an error that names this index. */
  const tryAtIndex = <A>(index: LogEntry.LogEntry["index"], use: () => A) =>
    Effect.try({ try: use, catch: (cause) => SnapshotRestorer.failure(index, cause) })

  // These replicas serve only to compute the snapshot. The node makes its own afterwards.
  const replicas = yield* tryAtIndex(lastEntry.index, () => DatabaseReplicas.make(machines, disk))
  if (snapshot !== undefined)
    yield* DatabaseReplicas.restoreFromStore(replicas, disk, snapshots, snapshot.lastIndex)
  const savedIndex = (machine: string) => replicas.savedIndex(machine, snapshotIndex)
  const sqlReplayCheck = DatabaseReplica.find(replicas)?.replayCheck

  /** Compares the digests of the state machines that have replayed the entry at `expected.index`. */
  const checkDigests = Effect.fnUntraced(function* (expected: RecordedDigests) {
    const { digests, index } = expected
    const replayedNames = digests.map(({ machine }) => machine).filter((name) => savedIndex(name) < index)
    const captured = yield* tryAtIndex(index, () => replicas.digest(replayedNames))
    // No heartbeat can be delayed yet. With a clock that stands still, `compute` does not pause after slow
    // steps.
    const found = yield* ConsistencyCheck.compute(captured, () => 0)
    yield* compareReplay(found, expected, savedIndex, Platform.read())
  })

  const membership = Membership.fromPayload(lastEntry.payload)
  /** The metadata that presents `taken` as the state at `index`, with the forced membership. */
  const makeMetaAt = (index: LogIndex.LogIndex, taken: Omit<ReplicasSnapshot, "chunks">) => {
    const configurations = Configurations.beginning({ index, membership })
    const idSuffix = 0
    const raftMeta = Snapshotter.makeMeta(recovery.by, idSuffix, configurations, { ...taken.clock, index })
    return completeMeta(raftMeta, taken)
  }
  const makeMetaDuringReplay: DatabaseReplicas.Describe = (taken) => makeMetaAt(taken.clock.index, taken)
  const makeFinalMeta: DatabaseReplicas.Describe = (taken) => makeMetaAt(recovery.continuesAfter, taken)

  // Replay the log after the snapshot.
  for (const block of blocks) {
    for (const entry of LogEntry.entries(block)) {
      if (entry.index <= snapshotIndex) continue
      // As in a running node, a database's files run a migration before its entry is applied, and are
      // committed before the version of SQLite changes (see `MigrationPlan`).
      const plan = MigrationPlan.make(replicas, entry, makeMetaDuringReplay)
      if (plan !== undefined) yield* disk!.prepareMigration(plan)
      else if (MigrationPlan.needsCommitBefore(replicas, entry))
        yield* disk!.commit(() => DatabaseReplicas.position(replicas, makeMetaDuringReplay))
      yield* tryAtIndex(entry.index, () => replicas.routeEntry(entry))
      for (const finding of sqlReplayCheck?.findings.splice(0) ?? []) yield* Effect.logError(finding)
      if (entry.index === recorded?.index) yield* checkDigests(recorded)
    }
  }

  // Save the result. The snapshot leaves out a database and only refers to its files, so those are committed
  // first.
  const taken = yield* tryAtIndex(lastEntry.index, () => DatabaseReplicas.snapshotWithoutFiles(replicas))
  const meta = makeFinalMeta(taken)
  if (disk !== undefined) yield* disk.commit(() => DatabaseReplicas.position(replicas, makeFinalMeta))
  const openWriter = disk === undefined ? snapshots.writer({ meta, purpose: "Take" }) : disk.markWriter(meta)
  const writer = yield* openWriter
  const chunks = taken.chunks[Symbol.iterator]()
  while (true) {
    const chunk = yield* tryAtIndex(lastEntry.index, () => chunks.next())
    if (chunk.done === true) break
    yield* writer.write(chunk.value)
  }
  yield* writer.commit
  yield* Effect.logWarning(
    `This node was recovered as a cluster of one on ${DateTime.formatIso(DateTime.makeUnsafe(recovery.atMillis))}. ` +
      `Its log ended at index ${lastEntry.index}, and continues after ${meta.lastIndex}`
  )
  return meta
}, Effect.scoped)
