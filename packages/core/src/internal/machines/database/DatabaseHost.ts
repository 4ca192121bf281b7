/**
 * The machines of a node that has a database. It wraps those of a node without one, as the appliers of etcd
 * wrap each other.
 *
 * A SQL machine is evaluated and in files, but each of the two also occurs alone. A node without a directory
 * has no files, and the simulator keeps any machine in files.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Queue from "effect/Queue"
import * as PendingCalls from "../../raft/calls/PendingCalls.ts"
import type { CheckedEntry } from "../../raft/calls/Proposals.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import * as MachineCalls from "../host/MachineCalls.ts"
import * as Machines from "../host/Machines.ts"
import * as Quotas from "../replica/Quotas.ts"
import { completeMeta } from "../replica/Replicas.ts"
import * as DatabaseApplier from "./DatabaseApplier.ts"
import * as DatabaseReplica from "./DatabaseReplica.ts"
import { snapshotWithoutFiles } from "./DatabaseReplicas.ts"
import * as DatabaseSnapshots from "./DatabaseSnapshots.ts"
import type { DatabaseFiles } from "./DatabaseFiles.ts"
import * as EngineVersionCheck from "./EngineVersionCheck.ts"
import { fireEvaluated } from "./EvaluatedTimers.ts"
import * as Evaluator from "./Evaluator.ts"
import * as ReleaseTransfer from "./ReleaseTransfer.ts"
import * as MigrationGate from "./MigrationGate.ts"
import * as Migrator from "./Migrator.ts"
import * as SlowQueries from "./SlowQueries.ts"
import { Kind } from "../model/EntryKinds.ts"
import * as PeerMessage from "../model/PeerMessage.ts"

export const make = Effect.fnUntraced(function* (node: MachineHost, disk: DatabaseFiles | undefined) {
  if (disk !== undefined) disk.storeId = node.state().storeId
  const replica = DatabaseReplica.find(node.replicas)
  const evaluation = replica && (yield* startEvaluation(node, replica, disk))
  const snapshots = disk && DatabaseSnapshots.make(node, disk)
  if (snapshots !== undefined) yield* node.supervisor.fork("committer", snapshots.run)

  const inner = yield* Machines.make(node, evaluation?.steps, snapshots?.commit)
  const applier = DatabaseApplier.wrap(node, inner, snapshots, evaluation?.expireWrites ?? constVoid)
  let machines: Machines.Machines = {
    ...inner,
    application: { ...inner.application, ...applier },
    quotas: [...makeQuota(node, disk, inner.calls), ...inner.quotas]
  }
  if (snapshots !== undefined) machines = withFiles(node, machines, snapshots)
  return evaluation === undefined ? machines : yield* withEvaluation(node, machines, evaluation)
})

/**
 * The default quota. A node also needs space for its log and for two copies while it installs a snapshot.
 */
const defaultShareOfDisk = 1 / 4

const makeQuota = (node: MachineHost, disk: DatabaseFiles | undefined, calls: MachineCalls.MachineCalls) => {
  const replica = node.replicas.all.find(({ machine }) => machine.usedBytes !== undefined)
  if (replica === undefined) return []
  const { keys, machine, view } = replica
  const quotaBytes = () =>
    node.config.diskQuotaBytes ?? Math.floor(defaultShareOfDisk * (disk?.files.capacityBytes?.() ?? Infinity))
  // The idempotency keys have an allowance of their own. No command could delete them to free up space.
  const measure = () => Math.max(0, machine.usedBytes!(view().state) - keys.diskBytes)
  const { name } = machine
  return [
    Quotas.make({ replicas: [replica], name, setting: "diskQuotaBytes", quotaBytes, measure }, node, calls)
  ]
}

/** The files take the place of the machine's snapshots, and finish its slow queries. */
const withFiles = (
  node: MachineHost,
  inner: Machines.Machines,
  snapshots: DatabaseSnapshots.DatabaseSnapshots
): Machines.Machines => {
  const { files } = snapshots.disk
  return {
    ...inner,
    application: {
      ...inner.application,
      snapshot: (ofRaft) => {
        const taken = snapshotWithoutFiles(node.replicas)
        const meta = completeMeta(ofRaft, taken)
        return { meta, chunks: taken.chunks, writer: snapshots.writer(meta) }
      },
      snapshotHints: () => ({
        ...inner.application.snapshotHints!(),
        ownFileBytes: files.sizeBytes()
      }),
      copyForPeer: snapshots.copyForPeer,
      onTurn: (turn) => {
        inner.application.onTurn?.(turn)
        snapshots.onTurn()
      }
    },
    backup: snapshots.backup,
    makeSlowQueries: (readApplied) => SlowQueries.make(node, snapshots, readApplied)
  }
}

/**
 * Wraps the steps in front of the log: calls wait for the migrations, and the evaluator submits what their
 * handlers have done.
 */
const startEvaluation = Effect.fnUntraced(function* (
  node: MachineHost,
  replica: DatabaseReplica.DatabaseReplica,
  disk: DatabaseFiles | undefined
) {
  const { calls, config, nowMillis, supervisor } = node
  const inner = MachineCalls.makeSteps(node)
  const gate = MigrationGate.make(node, replica)
  const transfer = yield* ReleaseTransfer.make(node, replica.machine, inner.check)
  const evaluator = yield* Evaluator.make(node, replica, disk, inner.checkMachine)
  const timeouts = {
    timeoutMillis: config.requestTimeoutMillis,
    nowMillis,
    extensionMillis: node.health.slownessSince,
    calls: [evaluator.queue]
  }
  yield* supervisor.fork("transfer", transfer.run)
  yield* supervisor.fork("evaluator", evaluator.run)
  yield* supervisor.fork("evaluatorTimeouts", PendingCalls.runTimeouts(timeouts))

  const needsHandlers = ({ kind, machine }: CheckedEntry): boolean =>
    machine === replica.machine.id && (kind === "Command" || kind === Kind.Session || kind === Kind.Schedule)
  const steps: MachineCalls.Steps = {
    ...inner,
    check: transfer.check,
    // If the wait fails, the call is refused too.
    afterCreation: (entry, call) =>
      gate.pending !== undefined && entry !== undefined && needsHandlers(entry)
        ? Effect.flatMap(Effect.result(gate.wait), call)
        : inner.afterCreation(entry, call),
    chooseQueue: (entry) => {
      if (gate.pending !== undefined && needsHandlers(entry)) return gate.refusal()
      if (!evaluator.accepts(entry)) return inner.chooseQueue(entry)
      return inner.checkMachine(entry) ?? evaluator.enqueue
    },
    queued: () => inner.queued() + evaluator.queue.size
  }
  const expireWrites = (sinceMillis: number): void => {
    evaluator.queue.expire(sinceMillis)
    calls.expireProposals(sinceMillis)
  }
  return { replica, gate, transfer, evaluator, steps, expireWrites }
})

/**
 * Adds the messages and fibers of migrations and engines, and tells the evaluator what happens to the node.
 */
const withEvaluation = Effect.fnUntraced(function* (
  node: MachineHost,
  inner: Machines.Machines,
  { evaluator, gate, transfer, replica }: Effect.Success<ReturnType<typeof startEvaluation>>
): Effect.fn.Return<Machines.Machines> {
  const { application, archive, calls } = inner
  const { fork, runFork } = node.supervisor
  const requests = yield* Migrator.makeRequests
  const checkEngines = EngineVersionCheck.make(replica.replayCheck.ownEngine, node.peers)
  return {
    ...inner,
    application: {
      ...application,
      onTurn: (turn) => {
        if (turn.before.role._tag === "Leader" && turn.after.role._tag !== "Leader") evaluator.onStepDown()
        application.onTurn?.(turn)
        const warnings = checkEngines(turn)
        if (warnings !== undefined) runFork(warnings)
      },
      onMessage: (from, message) => {
        if (message._tag === "ForwardProposal") return transfer.answerProbe(from, message)
        const decoded = PeerMessage.ofMember(node.state(), from, message)
        return decoded?._tag === "RequestMigration"
          ? Queue.offerUnsafe(requests, decoded)
          : application.onMessage!(from, message)
      },
      onStop: (stop) => {
        application.onStop?.(stop)
        const reason = node.supervisor.stopped()!
        evaluator.failAll(reason)
        gate.failAll(reason)
      }
    },
    gate,
    timerLoopOf: (each) => (each === replica ? fireEvaluated : inner.timerLoopOf(each)),
    archive: {
      ...archive,
      lastChangeIndex: () => Math.max(archive.lastChangeIndex(), replica.migrationIndex() ?? 0)
    },
    start: Effect.fnUntraced(function* (readBarrier) {
      yield* inner.start(readBarrier)
      if (gate.pending === undefined) return
      yield* fork("engine", Migrator.announceEngine(node, calls, replica))
      yield* fork("migrationEntries", Migrator.serve(calls, replica, requests))
      yield* fork("migrator", Migrator.run(node, replica, gate, requests))
    })
  }
})
