/**
 * Completes an operator's recovery (`MembershipRecovery`) when the node starts for the first time after it.
 *
 * The lost cluster may have issued indexes that this log lacks, as revisions, lease ids and fencing tokens,
 * so the log must continue above them. A log has no gaps, except before a snapshot. The operator's tool
 * cannot take one, because it does not have the state machine.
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
 * If the log ends with a recovery, applies all of it and writes a snapshot at the index after which it
 * continues. Returns the newest snapshot. `Snapshotting.reconcile` then empties the log, also after a crash
 * in between.
 *
 * The snapshot would hide an edited handler from StartCheck, so this replay must reach the `recorded` digests
 * itself.
 */
export const complete = Effect.fnUntraced(function* (
  { recovered, snapshots }: Store,
  machines: ReadonlyArray<Machine>,
  disk: DatabaseFiles | undefined,
  recorded: RecordedDigests | undefined
) {
  const { blocks, snapshot } = recovered
  const block = blocks.at(-1)
  const last = block && LogEntry.entryAt(block, LogEntry.lastIndex(block))
  const recovery = last?.kind === "Configuration" ? Membership.recoveryFromPayload(last.payload) : undefined
  const snapshotIndex = snapshot?.lastIndex ?? 0
  if (last === undefined || recovery === undefined || snapshotIndex >= recovery.continuesAfter)
    return snapshot

  const tryAtIndex = <A>(index: LogEntry.LogEntry["index"], use: () => A) =>
    Effect.try({ try: use, catch: (cause) => SnapshotRestorer.failure(index, cause) })
  const replicas = yield* tryAtIndex(last.index, () => DatabaseReplicas.make(machines, disk))
  if (snapshot !== undefined)
    yield* DatabaseReplicas.restoreFromStore(replicas, disk, snapshots, snapshot.lastIndex)
  const savedIndex = (machine: string) => replicas.savedIndex(machine, snapshotIndex)
  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  const checkReplay = Effect.fnUntraced(function* (expected: RecordedDigests) {
    const { digests, index } = expected
    const names = digests.map(({ machine }) => machine).filter((name) => savedIndex(name) < index)
    const state = yield* tryAtIndex(index, () => replicas.digest(names))
    yield* compareReplay(
      yield* ConsistencyCheck.compute(state, () => 0),
      expected,
      savedIndex,
      Platform.read()
    )
  })
  const membership = Membership.fromPayload(last.payload)
  const describeAt = (index: LogIndex.LogIndex) => (taken: Omit<ReplicasSnapshot, "chunks">) => {
    const configurations = Configurations.beginning({ index, membership })
    return completeMeta(
      Snapshotter.makeMeta(recovery.by, 0, configurations, { ...taken.clock, index }),
      taken
    )
  }
  for (const each of blocks)
    for (const entry of LogEntry.entries(each)) {
      if (entry.index <= snapshotIndex) continue
      const plan = MigrationPlan.make(replicas, entry, (taken) => describeAt(taken.clock.index)(taken))
      if (plan !== undefined) yield* disk!.prepareMigration(plan)
      else if (MigrationPlan.needsCommitBefore(replicas, entry))
        yield* disk!.commit(() => DatabaseReplicas.position(replicas, describeAt(replicas.clock.index)))
      yield* tryAtIndex(entry.index, () => replicas.routeEntry(entry))
      for (const finding of replayCheck?.findings.splice(0) ?? []) yield* Effect.logError(finding)
      if (entry.index === recorded?.index) yield* checkReplay(recorded)
    }

  const describe = describeAt(recovery.continuesAfter)
  const taken = yield* tryAtIndex(last.index, () => DatabaseReplicas.snapshotWithoutFiles(replicas))
  const meta = describe(taken)
  if (disk !== undefined) yield* disk.commit(() => DatabaseReplicas.position(replicas, describe))
  const writer = yield* disk?.markWriter(meta) ?? snapshots.writer({ meta, purpose: "Take" })
  const chunks = taken.chunks[Symbol.iterator]()
  while (true) {
    const chunk = yield* tryAtIndex(last.index, () => chunks.next())
    if (chunk.done === true) break
    yield* writer.write(chunk.value)
  }
  yield* writer.commit
  yield* Effect.logWarning(
    `This node was recovered as a cluster of one on ${DateTime.formatIso(DateTime.makeUnsafe(recovery.atMillis))}. ` +
      `Its log ended at index ${last.index}, and continues after ${meta.lastIndex}`
  )
  return meta
}, Effect.scoped)
