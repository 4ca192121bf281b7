/**
 * Starts a node with its state machines. Raft forks its own fibers (see `raft/Raft.ts`), and these run beside them:
 *
 * | fiber | waits for |
 * | --- | --- |
 * | handover, for a state on disk | a command that needs another release |
 * | reads, queries | the node's own reads, or those of callers, that have found their time slice used up |
 * | subscribers | subscribers of live queries in this process that open, have a new answer, or close |
 * | evaluator, for a state on disk | commands whose handlers it runs, while this node leads |
 * | committer, for a state on disk | applied entries that are not committed |
 * | consistency check, check entries | digests to compute or compare; a request from a node that has started |
 * | start check, recorder | the end of the replay, and the digests of the peers; digests to save for the next start |
 * | quota, for the disk and for the heap | applied entries, which may have changed the size |
 * | machine upgrade, for each machine | the moment when all members have it, or support a new version |
 * | migrator, migration entries | the migrations of this binary; a request for one, while this node leads |
 * | engine, for a state on disk | this node to become the leader after one with a different version of SQLite |
 * | scheduler, for each machine | the next command that is due, while this node leads |
 * | crons, for each machine | the next cron that is due, while this node leads |
 *
 * If any of them fails, the node stops (see Supervisor).
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Scope from "effect/Scope"
import { fromReason, type SpecificReason } from "../../../RaftError.ts"
import type { StartError } from "../../../RaftNode.ts"
import * as ReadQueue from "../../raft/calls/ReadQueue.ts"
import * as Reads from "../../raft/calls/Reads.ts"
import * as Host from "../../machines/host/Host.ts"
import * as Machines from "../../machines/host/Machines.ts"
import * as SlowQueries from "../../machines/host/SlowQueries.ts"
import * as FirstAnswers from "../../machines/live/FirstAnswers.ts"
import * as QuerySets from "../../machines/live/QuerySets.ts"
import * as Requests from "../../machines/live/Requests.ts"
import { withoutBuiltIns } from "../../machines/definition/Machine.ts"
import * as Monitor from "../../machines/model/Monitor.ts"
import * as Starvation from "../../machines/model/Starvation.ts"
import * as Versions from "../../machines/definition/Versions.ts"
import type { MachineId } from "../../raft/model/MachineId.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { RaftStorage } from "../../raft/ports/RaftStorage.ts"
import type { RaftTransport } from "../../raft/ports/RaftTransport.ts"
import * as MachineUpgrade from "../../machines/replica/MachineUpgrade.ts"
import * as Quotas from "../../machines/replica/Quotas.ts"
import * as SlowSteps from "../../machines/replica/SlowSteps.ts"
import * as Attempts from "../../machines/schedule/Attempts.ts"
import * as Scheduler from "../../machines/schedule/Scheduler.ts"
import * as ArchiveSource from "../../machines/host/ArchiveSource.ts"
import * as Migrator from "../../machines/host/Migrator.ts"
import * as Administration from "../../raft/layer/Administration.ts"
import * as TransferOnShutdown from "../../raft/layer/TransferOnShutdown.ts"
import * as MachineMetrics from "./MachineMetrics.ts"
import * as NodeMetrics from "../../raft/layer/NodeMetrics.ts"
import * as Raft from "../../raft/Raft.ts"
import * as RaftHandle from "../../raft/RaftHandle.ts"
import type { RunningNode } from "./RunningNode.ts"
import * as Supervisor from "../../raft/node/Supervisor.ts"
import type { Stop } from "../../raft/errors/Reason.ts"

/** Starts a node, which runs until the Scope closes or the node fails. */
export const make = (
  options: Host.Options
): Effect.Effect<RunningNode, StartError, RaftStorage | RaftTransport | Scope.Scope> =>
  NodeMetrics.withAttributes(
    options,
    Effect.gen(function* () {
      const supervisor = yield* Supervisor.make(options.nodeId)
      const { metrics, raft, running } = yield* start(options, supervisor).pipe(
        Scope.provide(supervisor.scope),
        // Raft passes on the reasons with which the machines refuse a snapshot, without knowing their types.
        Effect.mapError((error) => error as Exclude<typeof error, Stop> | Extract<StartError, Stop>)
      )
      // The metrics live in the caller's Scope, so that they also show a node that has failed.
      yield* NodeMetrics.register(raft, metrics)
      yield* MachineMetrics.register(running)
      return running
    })
  )

const start = Effect.fnUntraced(function* (options: Host.Options, supervisor: Supervisor.Supervisor) {
  const { fork } = supervisor
  const recovered = yield* Host.recover(options, supervisor)
  // Only this function holds the whole Raft node. The machines get a handle.
  const raft = yield* Raft.make(recovered.raftOptions, supervisor)
  const node = Host.make(recovered, RaftHandle.make(raft))
  const { admission, migrationGate, releases, replicas, slowSteps } = node
  const { applier, peers, statusWatch } = raft
  const { application, calls, checks, migrationRequests, snapshots, tookEffect } = yield* Machines.make(node)
  const quotas = yield* Quotas.make(node, applier, calls)
  const makeSlices = (lengthMillis: number) =>
    TimeSlice.makeShared(node.nowMillis, lengthMillis, node.config.heartbeatIntervalMillis / 2)
  const slices = yield* makeSlices(TimeSlice.sliceMillis)
  const querySlices = yield* makeSlices(TimeSlice.sliceMillis)
  const subscriberSlices = yield* makeSlices(TimeSlice.subscriberSliceMillis)
  const readQueue = ReadQueue.make(querySlices, {
    timeoutMillis: node.config.requestTimeoutMillis,
    nowMillis: node.nowMillis,
    countRefusals: raft.calls.countRefusals
  })
  const makeReadApplied =
    (inSlice: ReadQueue.ReadQueue["run"]): RunningNode["readApplied"] =>
    (read, check) =>
      Effect.flatten(
        inSlice(() => {
          const reason = node.supervisor.stopped() ?? check?.()
          return reason === undefined ? Effect.succeed(slowSteps.time("a read", read)) : Effect.fail(reason)
        })
      )
  const makeReadState =
    (reader: () => Reads.ReadingNode<SpecificReason>): RunningNode["readState"] =>
    (replica, f, consistency) => {
      if (replica === migrationGate.pending)
        return Effect.flatMap(migrationGate.wait, () => makeReadState(reader)(replica, f, consistency))
      const { checkRemoved, machine, view } = replica
      const read = () => f(view())
      if (consistency === "stale") return reader().readApplied(read, checkRemoved)
      const readOptions = { mayUseLease: consistency === "lease", machine: machine.id }
      return Reads.read(reader(), read, readOptions, checkRemoved)
    }

  const untilOutdated = Effect.mapError(
    Effect.raceFirst(node.supervisor.ended, raft.node.health.untilOutdated),
    fromReason
  )
  const catchUp = (machine?: MachineId) =>
    Effect.suspend(() => Reads.read(running, constVoid, { mayUseLease: false, machine }))
  const firstAnswers = new Map(
    replicas.all.map((replica) => [
      replica,
      FirstAnswers.make(catchUp(replica.machine.id), supervisor.runFork)
    ])
  )
  const querySets = new Map(
    replicas.all.map((replica) => [
      replica,
      QuerySets.make({
        ...replica,
        afterCatchUp: firstAnswers.get(replica)!,
        commitIndex: () => node.state().commitIndex,
        nowMillis: node.nowMillis,
        cpuMillis: () => Starvation.readCpuMillis() ?? node.nowMillis(),
        // From this time on, `SlowSteps` warns of elections.
        maxStepMillis: node.config.electionTimeoutMillis / 5
      })
    ])
  )
  const metrics = {
    appliedIndex: applier.appliedIndex,
    snapshotBytes: snapshots.sizeBytes,
    queued: calls.queued
  }
  const running: RunningNode = {
    replicas,
    admission,
    reachability: peers.reachability,
    administration: Administration.make(raft, metrics, options.attributes, yield* Effect.context()),
    transferOnShutdown: (exit) => TransferOnShutdown.run(raft, exit),
    isVolatile: raft.node.store.isVolatile === true,
    releases,
    migrationGate,
    quotaOf: (replica) => quotas.find((quota) => quota.replicas.includes(replica)),
    schedulerOf: (replica) => schedulers.get(replica)!,
    readState: makeReadState(() => running),
    readForCaller: makeReadState(() => forCallers),
    areReadsQueued: readQueue.isLong,
    countRefusals: raft.calls.countRefusals,
    finishSlowQuery: SlowQueries.make(node, snapshots.onDisk, (f, check) => running.readApplied(f, check)),
    awaitSubscriberTurn: subscriberSlices.awaitTurn,
    timeRead: (read) => slowSteps.time("a read", read),
    afterCatchUp: (replica) => firstAnswers.get(replica)!,
    openQuerySet: (replica) => querySets.get(replica)!,
    subscribeTo: (replica) => {
      const { machine, subscribe } = replica
      const host = {
        machine,
        checkExact: releases.checkExact,
        afterCatchUp: running.afterCatchUp(replica),
        openQuerySet: running.openQuerySet(replica)
      }
      return SlowSteps.timedSubscribe(machine, Requests.withLiveQueries(host, subscribe), slowSteps.time)
    },
    appendedMillis: (index) => raft.node.proposals.appendedMillis(index),
    owner: node.owner,
    config: node.config,
    state: node.state,
    status: raft.node.status,
    nextStatus: statusWatch.next,
    nowMillis: node.nowMillis,
    wallMillis: node.wallMillis,
    health: raft.node.health,
    untilOutdated,
    clusterId: peers.handshakes.clusterId,
    attributesOf: peers.endpoint.attributesOf,
    propose: calls.propose,
    proposeAll: calls.proposeAll,
    hasHandedOver: raft.calls.hasHandedOver,
    check: calls.check,
    forward: calls.forward,
    confirmRead: node.calls.confirmRead,
    waiting: () => NodeMetrics.countWaiting(raft, calls.queued()),
    readApplied: makeReadApplied(slices.run),
    backup: Effect.suspend(() =>
      node.checked.isOpen()
        ? snapshots.backup
        : Effect.andThen(Effect.raceFirst(node.checked.await, untilOutdated), snapshots.backup)
    ),
    archive: ArchiveSource.make(node, yield* Effect.context()),
    estimateStateBytes: snapshots.sizeBytes,
    appliedIndex: applier.appliedIndex,
    appliedBeyond: (index) =>
      Effect.suspend(() =>
        applier.appliedIndex() > index
          ? Effect.void
          : Effect.raceFirst(applier.appliedBeyond(index), untilOutdated)
      ),
    restoredIndex: applier.restoredIndex,
    tookEffect,
    fork,
    runFork: supervisor.runFork,
    stopped: node.supervisor.stopped,
    ended: node.supervisor.ended,
    failure: node.supervisor.failure
  }
  const forCallers: Reads.ReadingNode<SpecificReason> = {
    ...running,
    readApplied: makeReadApplied(readQueue.run)
  }
  for (const { machine, view } of replicas.listed) {
    const applied = view()
    applied.monitor = Monitor.make(running, machine, Object.keys(withoutBuiltIns(machine.definition.queries)))
    applied.monitor.observe(applied.state)
  }
  const isolation = Attempts.makeIsolation()
  const schedulers = new Map(
    replicas.listed.map((replica) => [replica, Scheduler.make(running, replica, isolation)])
  )

  const forkFibers = Effect.gen(function* () {
    yield* fork("reads", slices.serve)
    yield* fork("queries", querySlices.serve)
    yield* fork("subscribers", subscriberSlices.serve)
    for (const quota of quotas) yield* fork("quota", quota.run)
    yield* checks.start(catchUp())
    const database = migrationGate.pending
    if (database !== undefined) {
      yield* fork("engine", Migrator.announceEngine(node, calls, database))
      yield* fork("migrationEntries", Migrator.serve(calls, database, migrationRequests))
      yield* fork("migrator", Migrator.run(node, database, migrationRequests))
    }
    for (const [replica, scheduler] of schedulers) {
      // After an upgrade, the previous binary could not start.
      yield* fork("machineUpgrade", node.checked.whenOpen(MachineUpgrade.run(running, replica)))
      yield* fork("scheduler", Effect.andThen(checks.replayed, scheduler.runCommands))
      const activeVersion = () =>
        replica.lifecycle() === "Removed" ||
        running.admission.isWaiting(replica) ||
        running.migrationGate.pending === replica
          ? undefined
          : Versions.at(replica.machine, replica.version())
      yield* fork("crons", Effect.andThen(checks.replayed, scheduler.runCrons(activeVersion)))
      yield* fork(
        "liveQueries",
        replica.liveQueries().run((f) => running.readApplied(f, replica.checkRemoved))
      )
    }
  })
  yield* Raft.start(raft, application, forkFibers)

  // No call may see a state that the replay has changed. `failure` reports why else the node may have stopped.
  yield* Effect.catch(Effect.raceFirst(checks.replayed, node.supervisor.ended), (reason) =>
    reason._tag === "HistoryChanged" ? Effect.fail(reason) : Effect.void
  )
  return { raft, running, metrics }
})
