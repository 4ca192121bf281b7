/**
 * Takes backups under faults, and restores each into a new cluster of one node, which then loses its power.
 * That node must have the same machines, sessions and schedules as a replay of the log up to the backup's
 * index and of its own entries.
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
import { digestOf } from "../invariants/MachineChecks.ts"
import { makeRng } from "../Rng.ts"
import type { Plan } from "./Plan.ts"

export interface Backup {
  readonly meta: SnapshotMeta
  readonly chunks: ReadonlyArray<Uint8Array>
}

/** Like `RaftNode.backup`, without the checksum, which would wait for a promise. Tries until it succeeds. */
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
  readonly appliedAt: Nodes["appliedAt"]
  readonly plan: Plan
  readonly states: DatabaseDisk | undefined
  readonly clock: Clock.Clock
}

/** A restored log continues far behind the old one, so that no index is used twice. */
const indexGap = 1_000_000_000

/** Returns a description of an error, or `undefined`. Each restore of a run needs its own `number`. */
export const restore = Effect.fnUntraced(function* (backup: Backup, number: number, options: RestoreOptions) {
  const { appliedAt, clock, machines, plan, states } = options
  const nodeId = NodeId.make(`restored${number}`)
  const owner = { clusterName: ClusterName.make("restored"), groupId: defaultGroup, nodeId }
  const members = { [nodeId]: `memory:${nodeId}` }
  const disk = states === undefined ? MemoryDisk.make() : SimulatedDatabases.disks(MemoryDisk.make(), states)
  const lastIndex = LogIndex.plus(backup.meta.lastIndex, indexGap)
  yield* write(disk, owner, {
    ...backup,
    meta: { ...backup.meta, lastIndex, membership: Membership.ofVoters(members) }
  })

  const expected = makeReplicas(machines)
  for (let index = 1; index <= backup.meta.lastIndex; index++)
    expected.routeEntry(appliedAt(LogIndex.plus(LogIndex.zero, index))!)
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
  const kill = Effect.andThen(
    disk.crash(owner, "Lost"),
    lifecycle.close(nodeId, Exit.die("the power was lost"))
  )
  yield* Effect.addFinalizer(() => kill)
  yield* lifecycle.start(nodeId)
  // During the installation of the files, or after some of the timers that were pending.
  yield* Effect.sleep(makeRng(`${plan.seed}/${nodeId}`).within([0, 2_500]))
  yield* kill
  yield* disk.repair(owner)
  yield* lifecycle.start(nodeId)
  yield* Effect.sleep(3_000)

  const { running } = lifecycle.handleOf(nodeId)!
  const from = `after a restore of the backup at index ${backup.meta.lastIndex}`
  if (running.stopped() !== undefined) return `the node stops ${from}: ${running.stopped()!.message}`
  if (running.appliedIndex() <= lastIndex) return `the node applies no entry ${from}`
  const describe = (replica: Replica.Replica) => `${replica.lifecycle()} ${digestOf(replica)}`
  const wrong = expected.all.find(
    (each) => describe(each) !== describe(running.replicas.get(each.machine.id)!)
  )
  return wrong && `${wrong.machine.name} differs from a replay of the log ${from}`
}, Effect.scoped)

/** What `FileAdmin.restore` does. */
const write = Effect.fnUntraced(function* (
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
