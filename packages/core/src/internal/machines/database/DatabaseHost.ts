/**
 * Assembles the state machines of a node that has a database. It makes the `Machines` of a node without one,
 * and wraps them, as the appliers of etcd wrap each other (see docs/decisions/databases.md). There are two
 * independent additions:
 *
 * - **Evaluation.** Only the leader runs the handlers of a SQL machine, and the log gets what they have
 *   written. Calls also wait until the database has this binary's migrations.
 * - **Files.** The state is kept in files, which take the place of its snapshots.
 *
 * A SQL machine usually has both. But a node without a directory has no files, and the simulator can keep any
 * state machine in files, without evaluation.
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
import * as DroppedFields from "../replica/DroppedFields.ts"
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

/** `disk` is `undefined` if the node has no directory. */
export const make = Effect.fnUntraced(function* (node: MachineHost, disk: DatabaseFiles | undefined) {
  // A new store had no id yet when the files were opened.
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
    quotas: [...makeDiskQuotas(node, disk, inner.calls), ...inner.quotas]
  }
  if (snapshots !== undefined) machines = withFiles(node, machines, snapshots)
  return evaluation === undefined ? machines : yield* withEvaluation(node, machines, evaluation)
})

/**
 * The share of the disk that a database may use by default. The node also needs space for its log, and for
 * two copies of the database while it installs a snapshot.
 */
const defaultShareOfDisk = 1 / 4

/**
 * Returns a list with the database's disk quota, or an empty one if no machine can measure its size.
 */
const makeDiskQuotas = (
  node: MachineHost,
  disk: DatabaseFiles | undefined,
  calls: MachineCalls.MachineCalls
) => {
  const replica = node.replicas.all.find(({ machine }) => machine.usedBytes !== undefined)
  if (replica === undefined) return []
  const { keys, machine, view } = replica
  const quotaBytes = () =>
    node.config.diskQuotaBytes ?? Math.floor(defaultShareOfDisk * (disk?.files.capacityBytes?.() ?? Infinity))
  // The idempotency keys are rows of the database, but don't count: they have an allowance of their own, and
  // no command could delete them to free up space.
  const measure = () => Math.max(0, machine.usedBytes!(view().state) - keys.diskBytes)
  const { name } = machine
  return [
    Quotas.make({ replicas: [replica], name, setting: "diskQuotaBytes", quotaBytes, measure }, node, calls)
  ]
}

/**
 * Takes snapshots, backups and copies for peers from the database's files. Files also let a slow query be
 * finished off the event loop.
 */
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
      snapshot: (raftMeta) => {
        const taken = snapshotWithoutFiles(node.replicas)
        const meta = completeMeta(raftMeta, taken)
        const check = DroppedFields.refuse(DroppedFields.capture(node.replicas.all))
        return { meta, chunks: taken.chunks, check, writer: snapshots.writer(meta) }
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
 * Starts the evaluator, and wraps the `Steps` that a proposal passes before it reaches the log. This comes
 * before the inner `Machines` are made, because they need those steps. For a SQL command:
 *
 * 1. `transfer` checks it. If only a different release can decode it, the leadership moves to that release.
 * 2. `gate` holds it until the database has all migrations of this binary.
 * 3. `evaluator` queues it, runs its handler, and submits what the handler has done to the log.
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

  /** Whether an entry is for the SQL machine, and of a kind that must wait for its migrations. */
  const needsMigrations = ({ kind, machine }: CheckedEntry): boolean =>
    machine === replica.machine.id && (kind === "Command" || kind === Kind.Session || kind === Kind.Schedule)
  const steps: MachineCalls.Steps = {
    ...inner,
    check: transfer.check,
    afterCreation: (entry, call) => {
      const mustWait = gate.pending !== undefined && entry !== undefined && needsMigrations(entry)
      if (!mustWait) return inner.afterCreation(entry, call)
      // A failed wait can be ignored here. The gate is then still closed, so `chooseQueue` refuses the call.
      return Effect.flatMap(Effect.result(gate.wait), call)
    },
    chooseQueue: (entry) => {
      if (gate.pending !== undefined && needsMigrations(entry)) return gate.refusal()
      if (!evaluator.accepts(entry)) return inner.chooseQueue(entry)
      return inner.checkMachine(entry) ?? evaluator.enqueue
    },
    queued: () => inner.queued() + evaluator.queue.size
  }
  /**
   * Fails the commands that have been waiting since `sinceMillis` or longer, while a migration blocks them.
   */
  const expireWrites = (sinceMillis: number): void => {
    evaluator.queue.expire(sinceMillis)
    calls.expireProposals(sinceMillis)
  }
  return { replica, gate, transfer, evaluator, steps, expireWrites }
})

/**
 * Connects the parts from {@link startEvaluation} to the node: passes them its messages, tells them when it
 * steps down or stops, and forks the fibers that propose migrations and announce the leader's SQLite version
 * (its _engine_).
 */
const withEvaluation = Effect.fnUntraced(function* (
  node: MachineHost,
  inner: Machines.Machines,
  { evaluator, gate, transfer, replica }: Effect.Success<ReturnType<typeof startEvaluation>>
): Effect.fn.Return<Machines.Machines> {
  const { application, archive, calls } = inner
  const { fork, runFork } = node.supervisor
  const migrationRequests = yield* Migrator.makeRequests
  const checkEngines = EngineVersionCheck.make(replica.replayCheck.ownEngine, node.peers)
  return {
    ...inner,
    application: {
      ...application,
      onTurn: (turn) => {
        const hasSteppedDown = turn.before.role._tag === "Leader" && turn.after.role._tag !== "Leader"
        if (hasSteppedDown) evaluator.onStepDown()
        application.onTurn?.(turn)
        const warnings = checkEngines(turn)
        if (warnings !== undefined) runFork(warnings)
      },
      onMessage: (from, message) => {
        // A leader may forward a command only to ask whether this release can decode it (see
        // `ReleaseTransfer`).
        if (message._tag === "ForwardProposal") return transfer.answerProbe(from, message)
        const decoded = PeerMessage.ofMember(node.state(), from, message)
        return decoded?._tag === "RequestMigration"
          ? Queue.offerUnsafe(migrationRequests, decoded)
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
      // Only `Migrator.run` opens the gate, so it is open here only if the machine does not support
      // migrations.
      if (gate.pending === undefined) return
      yield* fork("engine", Migrator.announceEngine(node, calls, replica))
      yield* fork("migrationEntries", Migrator.serve(calls, replica, migrationRequests))
      yield* fork("migrator", Migrator.run(node, replica, gate, migrationRequests))
    })
  }
})
