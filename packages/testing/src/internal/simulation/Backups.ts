/**
 * The backups of a simulated run. The fault `Backup` takes one while other faults are going on. After the
 * run, `Simulation` restores each backup into a new cluster of one node, which then loses its power and
 * restarts.
 *
 * That node must end up with the same state machines, sessions and schedules as a replay of the old cluster's
 * log up to the backup's index, followed by the node's own entries. Otherwise the run fails.
 */
import { ClusterName, NodeId } from "@effect-raft/core/Identity"
import type { LogEntry, SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as Membership from "@effect-raft/core/Membership"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import {
  defaultGroup,
  LocalNode,
  LogIndex,
  type Machine,
  MemoryTransport,
  newStore,
  type Replica,
  RaftTrace,
  makeReplicas,
  Term
} from "@effect-raft/core/unstable"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as NodeLifecycle from "../cluster/NodeLifecycle.ts"
import type { Nodes } from "../cluster/Nodes.ts"
import type { FaultyDisk } from "../disk/FaultyDisk.ts"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import type { DatabaseDisk } from "../disk/DatabaseDisk.ts"
import * as SimulatedDatabases from "../disk/SimulatedDatabases.ts"
import { digestOf } from "../invariants/StateComparison.ts"
import { makeRng } from "../Rng.ts"
import type { Plan } from "./Plan.ts"

export interface Backup {
  readonly meta: SnapshotMeta
  readonly chunks: ReadonlyArray<Uint8Array>
}

/**
 * Takes a backup like `RaftNode.backup`, but without the checksum: computing that waits for a promise, which
 * never settles in a simulation. Tries again until it succeeds, so the caller has to limit the time.
 */
export const take = (cluster: Pick<Nodes, "local">, nodeId: NodeId) =>
  Effect.gen(function* () {
    const { running } = cluster.local(nodeId)
    yield* running.confirmRead({ mayUseLease: false })
    const { chunks, meta } = yield* running.backup
    const backup: Backup = { meta, chunks: yield* Stream.runCollect(chunks) }
    return backup
  }).pipe(Effect.scoped, Effect.retry(Schedule.spaced(100)), Effect.orDie)

export interface RestoreOptions {
  readonly machines: ReadonlyArray<Machine>
  /** The entries that the old cluster has applied. */
  readonly appliedAt: Nodes["appliedAt"]
  readonly plan: Plan
  /** The simulated database files, if the nodes of this run keep their states in such files. */
  readonly states: DatabaseDisk | undefined
  readonly clock: Clock.Clock
}

/**
 * Like a real restore, this one continues the log far above the backup's last index. The old cluster went on
 * after the backup, and its indexes must not be used a second time.
 */
const indexGap = 1_000_000_000

/**
 * Restores a backup and checks the result. Returns a description of what is wrong, or `undefined`. `number`
 * becomes part of the new node's id, so it must differ between the restores of a run.
 */
export const restore = Effect.fnUntraced(function* (backup: Backup, number: number, options: RestoreOptions) {
  const { appliedAt, clock, machines, plan, states } = options
  const nodeId = NodeId.make(`restored${number}`)
  const owner = { clusterName: ClusterName.make("restored"), groupId: defaultGroup, nodeId }
  const members = { [nodeId]: `memory:${nodeId}` }
  const disk = states === undefined ? MemoryDisk.make() : SimulatedDatabases.disks(MemoryDisk.make(), states)
  const lastIndex = LogIndex.plus(backup.meta.lastIndex, indexGap)
  yield* writeStore(disk, owner, {
    ...backup,
    meta: { ...backup.meta, lastIndex, membership: Membership.ofVoters(members) }
  })

  // The expected state comes from the old cluster's log alone, without the backup.
  const expected = makeReplicas(machines)
  for (let index = 1; index <= backup.meta.lastIndex; index++)
    expected.routeEntry(appliedAt(LogIndex.plus(LogIndex.zero, index))!)
  // The restored node's own entries are added as it applies them. After its restart, it applies some of them
  // again, and those are skipped.
  const onApplied = (entry: LogEntry) => {
    if (entry.index > expected.clock.index) expected.routeEntry(entry)
  }

  const lifecycle = NodeLifecycle.make({
    startNode: () =>
      LocalNode.start(states === undefined ? machines : SimulatedDatabases.machines(machines, states), {
        ...owner,
        members,
        config: plan.config
      }),
    appOf: () => undefined,
    nodeIds: [nodeId],
    environment: Layer.mergeAll(
      MemoryTransport.layer,
      Layer.succeed(RaftStorage, disk.storage),
      Layer.succeed(RaftTrace.RaftTrace, () => ({ onApplied }))
    ),
    seed: plan.seed,
    clockOf: () => clock
  })
  const cutPower = Effect.andThen(
    disk.crash(owner, "Lost"),
    lifecycle.close(nodeId, Exit.die("the power was lost"))
  )
  yield* Effect.addFinalizer(() => cutPower)
  yield* lifecycle.start(nodeId)
  // The power fails at a random time: while the node is still installing the backup's database, or later,
  // when some of the timers that were pending in the backup have fired.
  yield* Effect.sleep(makeRng(`${plan.seed}/${nodeId}`).within([0, 2_500]))
  yield* cutPower
  yield* disk.repair(owner)
  yield* lifecycle.start(nodeId)
  // This gives the node time to elect itself and to apply its log.
  yield* Effect.sleep(3_000)

  const { running } = lifecycle.handleOf(nodeId)!
  const when = `after a restore of the backup at index ${backup.meta.lastIndex}`
  const stopReason = running.stopped()
  if (stopReason !== undefined) return `the node stops ${when}: ${stopReason.message}`
  if (running.appliedIndex() <= lastIndex) return `the node applies no entry ${when}`
  const fingerprint = (replica: Replica.Replica) => `${replica.lifecycle()} ${digestOf(replica)}`
  const differing = expected.all.find(
    (replica) => fingerprint(replica) !== fingerprint(running.replicas.get(replica.machine.id)!)
  )
  if (differing === undefined) return undefined
  return `${differing.machine.name} differs from a replay of the log ${when}`
}, Effect.scoped)

/** Creates a node's store from a backup, as `FileAdmin.restore` does in a real directory. */
const writeStore = Effect.fnUntraced(function* (
  disk: FaultyDisk,
  owner: Parameters<FaultyDisk["wipe"]>[0],
  { chunks, meta }: Backup
) {
  const store = yield* disk.storage.open(owner)
  const writer = yield* store.snapshots.writer({ meta, purpose: "Receive" })
  yield* Effect.forEach(chunks, writer.write, { discard: true })
  yield* writer.commit
  yield* store.write({
    hardState: { currentTerm: Term.next(meta.lastTerm), votedFor: null },
    base: { index: meta.lastIndex, term: meta.lastTerm },
    blocks: []
  })
  yield* store.saveIdentity(yield* newStore)
}, Effect.scoped)
