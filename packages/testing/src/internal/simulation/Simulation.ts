/**
 * One simulated run of a cluster under faults.
 *
 * A run starts a cluster of complete nodes according to its plan (how many nodes, which network, which faults at what
 * time), and clients send requests while the faults happen. Then all faults end, and the cluster must elect a leader,
 * answer and agree. During the run the safety properties of the Raft paper are checked at each step, and replies are
 * compared between the nodes. At the end the clients' results are compared with the applied commands, and the
 * backups of the run are restored.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type { Any, Class } from "@effect-raft/core/StateMachine"
import { type Channel, LogIndex, RaftTrace, Replicas, type Tagged } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type Nodes, NotReached } from "../cluster/Nodes.ts"
import * as TestCluster from "../cluster/TestCluster.ts"
import type * as FaultyDisk from "../disk/FaultyDisk.ts"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import { StateDisk } from "../disk/StateDisk.ts"
import { Violation } from "../invariants/Invariant.ts"
import * as History from "../linearizability/History.ts"
import * as LinkFaults from "../network/LinkFaults.ts"
import { type LinkSettings, makeRng, reliable } from "../network/LinkFaults.ts"
import * as Backups from "./Backups.ts"
import * as Clients from "./Clients.ts"
import * as Coverage from "./Coverage.ts"
import * as DiskChecks from "./DiskChecks.ts"
import * as Expectations from "./Expectations.ts"
import { LostData } from "./LostData.ts"
import * as Nemesis from "./Nemesis.ts"
import { NodeClock, NodeProcess, type World } from "./NodeProcess.ts"
import * as Oracle from "./Oracle.ts"
import type * as Plan from "./Plan.ts"
import * as Rush from "./Rush.ts"
import { ScheduleCheck } from "./ScheduleCheck.ts"
import * as SessionClients from "./SessionClients.ts"
import * as VirtualRuntime from "./VirtualRuntime.ts"
import type { Answer, Call, Read, Workload, WorkloadFor } from "./Workload.ts"

/** A property did not hold in a run. */
export class Failed extends Error {
  /** Identifies the kind of failure: an invariant's name, "Oracle", "Liveness", … */
  readonly property: string

  constructor(property: string, detail: string, options?: ErrorOptions) {
    super(detail, options)
    this.name = "Failed"
    this.property = property
  }
}

/** The result of one run. */
export interface Report<State, Command> {
  readonly plan: Plan.Plan
  /** `undefined` if the run succeeded. */
  readonly failure: Failed | undefined
  readonly counters: Coverage.Counters
  readonly history: ReadonlyArray<Call<State, Command> & { readonly machine: string }>
  readonly events: number
  readonly virtualMillis: number
  /** The trace as text, if requested. */
  readonly trace: ReadonlyArray<string>
}

/**
 * Starts other clients on the cluster of a run, which end with the Scope. The returned effect runs after the recovery. It
 * checks their results, and returns a description of an error, or `undefined`.
 */
export type Alongside<State, Command, Methods> = (
  cluster: TestCluster.Cluster<State, Command, Methods>
) => Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope>

/** What the nodes and the clients of a run do. */
export interface Application {
  readonly machines: ReadonlyArray<Any>
  /** At most one for each machine. */
  readonly workloads: ReadonlyArray<WorkloadFor<Any>>
  readonly app?: Layer.Layer<never, unknown, unknown> | undefined
  /** The machines of a node that starts at this time of the run. Default: `machines`, which the clients always use. */
  readonly releaseOf?: (nodeId: NodeId, nowMillis: number) => ReadonlyArray<Any>
}

export interface RunOptions {
  /** Receives the nodes' log from the level Info. Default: nothing is logged. */
  readonly logger?: Logger.Logger<unknown, void>
  /** Replaces Raft's rules, to test the simulation itself. */
  readonly rules?: TestCluster.Options["rules"]
  readonly trace?: boolean | undefined
  /** Whether the handlers and the workload's `invariant` are checked, which costs time. Default: false. */
  readonly checksHandlers?: boolean
  /** Makes the disks of a run. Default: `MemoryDisk`. */
  readonly disks?: FaultyDisk.Make | undefined
}

/** How long the cluster may take to recover after the faults, in virtual time. */
const recoveryMillis = 20_000

/** {@link runApplication} for one machine. */
export const run = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  workload: NoInfer<Workload<State, Command, Methods>>,
  plan: Plan.Plan,
  options: RunOptions = {},
  alongside?: Alongside<State, Command, Methods>
): Report<State, Command> =>
  runApplication(
    { machines: [machine], workloads: [{ machine, workload: workload as never }] },
    plan,
    options,
    alongside as never
  ) as Report<State, Command>

/** Runs a plan to its end, in one synchronous call. */
export const runApplication = (
  application: Application,
  plan: Plan.Plan,
  options: RunOptions = {},
  alongside?: Alongside<unknown, unknown, unknown>
): Report<unknown, unknown> => {
  const notes: RunState = {
    history: () => [],
    counters: Coverage.zero(),
    keepsTrace: options.trace ?? false,
    rules: options.rules,
    checksHandlers: options.checksHandlers ?? false,
    disks: options.disks ?? MemoryDisk.make,
    trace: () => []
  }
  const { logger } = options
  const simulation = simulate(application, plan, notes, alongside).pipe(
    Effect.provideService(References.MinimumLogLevel, logger === undefined ? "None" : "Info")
  )
  const logged = logger && Effect.provideService(simulation, Logger.CurrentLoggers, new Set([logger]))
  const { exit, events, virtualMillis } = VirtualRuntime.run(logged ?? simulation, {
    seed: plan.seed,
    interleave: plan.interleave,
    preemptAfterSteps: plan.preemptAfterSteps
  })
  const { counters } = notes
  const history = notes.history()
  counters.unknownOutcomes = history.filter(({ outcome }) => outcome._tag === "Unknown").length
  const failure = Exit.isSuccess(exit) ? undefined : toFailed(exit.cause)
  const trace = notes.trace()
  return { plan, failure, counters, history, events, virtualMillis, trace }
}

const toFailed = (cause: Cause.Cause<unknown>): Failed => {
  const error = Cause.squash(cause)
  if (error instanceof Failed) return error
  if (error instanceof NotReached) return new Failed("Liveness", error.message, { cause: error })
  if (!(error instanceof Error)) return new Failed("Defect", String(error))
  const property = error.cause instanceof Violation ? error.cause.property : error.name
  return new Failed(property, error.message, { cause: error })
}

interface RunState {
  /** Returns the history so far. */
  history: () => Report<unknown, unknown>["history"]
  readonly counters: Coverage.Counters
  readonly keepsTrace: boolean
  readonly checksHandlers: boolean
  readonly rules: TestCluster.Options["rules"]
  readonly disks: FaultyDisk.Make
  /** Returns the trace so far. */
  trace: () => ReadonlyArray<string>
}

/** Runs clients and faults, ends the faults, waits for recovery, and checks the results. */
const simulate = (
  { app, machines, releaseOf, workloads }: Application,
  plan: Plan.Plan,
  notes: RunState,
  alongside: Alongside<unknown, unknown, unknown> | undefined
) =>
  Effect.gen(function* () {
    const worldClock = yield* Clock.Clock
    const world: World = {
      clock: worldClock,
      scheduler: yield* Scheduler.Scheduler,
      setTimer: yield* LinkFaults.make,
      network: () => cluster.network
    }
    const processes = new Map<NodeId, NodeProcess>()
    const processOf = (nodeId: NodeId): NodeProcess => {
      if (!processes.has(nodeId))
        processes.set(nodeId, new NodeProcess(nodeId, world, ofNode(plan.driftPerMille, nodeId)))
      return processes.get(nodeId)!
    }
    const failed = Deferred.makeUnsafe<never>()
    const fail = (property: string, message: string) => {
      Deferred.doneUnsafe(failed, Exit.die(new Failed(property, message)))
    }
    const cover = Coverage.makeTracer(notes.counters)
    const breakdowns = Oracle.make((what) => fail("Breakdown", what))
    const lostData = new LostData(notes.counters, (what) => fail("Lost Data", what))
    const disks = DiskChecks.of(() => cluster, lostData)
    const checkDurability = DiskChecks.durabilityTracer(disks, (what) => fail("Promises", what))
    const checkCommitment = DiskChecks.commitmentTracer(disks, (what) => fail("Commitment", what))
    const checkVotes = DiskChecks.votesTracer(disks, (what) => fail("Votes", what))
    const hasOtherClients = alongside !== undefined || app !== undefined
    const hasRush = plan.faults.some(({ fault }) => fault._tag === "Rush")
    const sessions = new Map(
      machines.map(({ internals: { machine }, key }) => [
        key,
        SessionClients.make(
          machine.id,
          notes.counters,
          (what) => fail("Sessions", what),
          !hasOtherClients && !hasRush
        )
      ])
    )
    const schedules = new ScheduleCheck(notes.counters, (what) => fail("Schedule", what))
    const trackLostData = (nodeId: NodeId) => lostData.makeTracer(nodeId)
    const watch = [
      trackLostData,
      cover,
      ...Array.from(sessions.values(), ({ makeTracer }) => makeTracer),
      schedules.makeTracer,
      breakdowns.makeTracer,
      checkDurability,
      checkCommitment,
      checkVotes,
      (nodeId: NodeId) => processOf(nodeId).makeTracer(notes.counters)
    ]
    const members = new Map<NodeId, Readonly<Record<string, string>>>()
    const started = new Set<NodeId>()
    let isStorm = false
    const onEvent = (event: keyof Coverage.Counters): void => {
      notes.counters[event] += 1
    }

    const states =
      plan.stateOnDisk &&
      new StateDisk({
        ...plan.stateOnDisk,
        seed: plan.seed,
        onEvent,
        onMisuse: (what) => fail("OnDisk", what)
      })
    const invariants = workloads.flatMap(({ machine, workload }) =>
      workload.invariant === undefined ? [] : [{ machine, holds: workload.invariant }]
    )
    const backups: Array<Backups.Backup> = []

    const clusterOptions: TestCluster.Options = {
      app,
      around: (machine, nodeId) => processOf(nodeId).withSlowEvaluation(schedules.around(machine)),
      size: plan.size,
      spares: plan.spares ?? 0,
      seed: plan.seed,
      network: linkSettings(plan),
      notifyLost: plan.notifyLost,
      // The checks read the disks through the cluster, and on slow disks the first nodes vote before the last has started.
      startDown: true,
      isCreated: false,
      config: { ...plan.config, ...plan.sessions },
      configOf: (nodeId) => {
        const isHeld = plan.rollsOut === true && !started.has(nodeId)
        started.add(nodeId)
        return isHeld ? { maxMachineVersion: 0 } : {}
      },
      disk: notes.disks({ seed: plan.seed, onEvent }),
      states,
      trace: notes.keepsTrace,
      checks: notes.checksHandlers ? { invariants, mustNotThrow: true } : undefined,
      ...(notes.rules === undefined ? undefined : { rules: notes.rules }),
      clockOf: (nodeId) => processOf(nodeId).clock,
      schedulerOf: (nodeId) => processOf(nodeId).scheduler,
      ...(hasRush && { attributesOf: Rush.attributesOf }),
      optionsOf: (nodeId) => {
        const named = members.get(nodeId)
        return named === undefined ? {} : { members: named, join: false }
      },
      observe: (nodeId) => RaftTrace.all(watch.map((makeTracer) => makeTracer(nodeId)))
    }
    const cluster: TestCluster.Cluster<unknown, unknown> = yield* TestCluster.make(
      machines as never,
      clusterOptions,
      (nodeId) => releaseOf?.(nodeId, worldClock.currentTimeMillisUnsafe()) ?? machines
    )
    notes.trace = cluster.trace
    yield* Effect.forEach(cluster.nodeIds, cluster.start, { discard: true })
    const loads = yield* Effect.forEach(workloads, ({ machine, workload }) =>
      Effect.map(History.make<Tagged | Read<unknown>, Answer>(), (recorder): Clients.Load => ({
        internals: machine.internals,
        workload: workload as never,
        recorder
      }))
    )
    notes.history = () =>
      loads.flatMap(({ internals, recorder }) =>
        Effect.runSync(recorder.operations).map((call) => ({ ...call, machine: internals.machine.name }))
      )

    const target: Nemesis.Target = {
      cluster,
      bootstrapMembers: cluster.nodeIds.slice(0, plan.size),
      lostData,
      backUp: (nodeId) => Effect.map(Backups.take(cluster, nodeId), (taken) => void backups.push(taken)),
      processOf,
      counters: notes.counters,
      rush: Rush.make({ loads, cluster, plan, counters: notes.counters }),
      hasStopped: breakdowns.hasStopped,
      diskMillisOf: (nodeId) => ofNode(plan.diskMillis, nodeId),
      setStorm: (isOn) => {
        isStorm = isOn
      },
      setMembers: (nodeId, names) => {
        if (names === undefined) members.delete(nodeId)
        else members.set(nodeId, Object.fromEntries(names.map((name) => [name, `memory:${name}`])))
      }
    }
    const clients = Clients.run({ loads, cluster, plan, isStorm: () => isStorm, counters: notes.counters })

    const work = Effect.gen(function* () {
      for (const nodeId of cluster.nodeIds) {
        yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), target.diskMillisOf(nodeId))
      }
      const working = yield* Effect.forkChild(clients)
      const checkOthers = yield* alongside?.(cluster) ?? Effect.succeed(Effect.succeed(undefined))
      const subscriberChecks = yield* Effect.forEach(loads, (load) =>
        startSubscribers(machines, load, plan, cluster)
      )
      const expectations = Expectations.run(
        { cluster, history: notes.history },
        plan.expectations ?? [],
        (what) => fail(Expectations.property, what)
      )
      yield* Effect.all([Effect.sleep(plan.durationMillis), Nemesis.run(target, plan.faults), expectations], {
        concurrency: "unbounded"
      })
      yield* Nemesis.healAll(target)
      cluster.network.configure(reliable)
      // Without a majority of its disks the cluster remains safe but cannot recover.
      if (!cluster.nodeIds.every((nodeId) => lostData.leavesQuorum(nodeId, cluster.state(nodeId))))
        return yield* Effect.sleep(recoveryMillis)
      yield* everyCallEnds(working)
      yield* recover(cluster, lostData)
      yield* failIf(yield* checkOthers, "Alongside")
      for (const check of subscriberChecks) yield* failIf(yield* check, "Subscribers")
      const findOverdue = schedules.watchDue()
      yield* cluster.until(`the scheduled ${findOverdue()} runs`, () => findOverdue() === undefined, {
        within: recoveryMillis
      })
      if (app !== undefined) yield* recoverApp(cluster)
    })
    // Ends at the first failure, so that the trace ends there too.
    yield* Effect.raceAllFirst([work, cluster.violated, Deferred.await(failed)]).pipe(
      Effect.onError(() => Nemesis.resumeAll(target))
    )
    for (const {
      internals: { machine },
      recorder,
      workload
    } of loads) {
      const history = yield* recorder.operations
      const isEvaluated = machine.kind === "Disk"
      const attempts = Oracle.attemptsOf(history, isEvaluated ? Oracle.encodeName : machine.command.encode)
      const { unwrap } = sessions.get(machine.name)!
      const applied: Oracle.AppliedAt = (index) => {
        const entry = unwrap(cluster.appliedAt(index))
        return hasRush && !isEvaluated && entry !== undefined ? Rush.withoutCaller(entry) : entry
      }
      yield* failIf(
        Oracle.check(attempts, isEvaluated ? Oracle.withNames(applied) : applied, hasOtherClients),
        "Oracle"
      )
      yield* failIf(workload.check?.(history), "History")
    }

    if (backups.length === 0) return
    // The old cluster is gone when a backup is needed.
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    const restoring: Backups.RestoreOptions = {
      machines: machines.map(({ internals }) => internals.machine),
      appliedAt: cluster.appliedAt,
      plan,
      states,
      clock: new NodeClock(worldClock, 0)
    }
    for (const [number, backup] of backups.entries()) {
      const restored = Backups.restore(backup, number, restoring)
      yield* failIf(yield* Effect.raceFirst(restored, Deferred.await(failed)), "Restore")
      notes.counters.backupsRestored += 1
    }
  }).pipe(Effect.scoped)

const linkSettings = ({ network }: Plan.Plan): LinkSettings => ({
  ...reliable,
  requestDelayMillis: network.delayMillis,
  replyDelayMillis: network.delayMillis,
  requestLoss: network.loss,
  replyLoss: network.loss,
  duplication: network.duplication,
  heldRequests: network.heldRequests,
  heldReplies: network.heldReplies,
  inOrder: network.inOrder
})

/** The value for a node in a list that begins with n1's. */
const ofNode = (list: ReadonlyArray<number>, nodeId: NodeId): number => list[Number(nodeId.slice(1)) - 1] ?? 0

/** Without faults every call must end. */
const everyCallEnds = (working: Fiber.Fiber<void>) =>
  Fiber.join(working).pipe(
    Effect.timeoutOption(recoveryMillis),
    Effect.flatMap((ended) =>
      failIf(
        Option.isSome(ended) ? undefined : `a client still waits for its answer after ${recoveryMillis} ms`,
        "Every call ends"
      )
    )
  )

/** Liveness: without faults the cluster elects a leader, and all members that have their data apply the whole log. */
const recover = (cluster: Nodes, lostData: LostData) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader({ within: recoveryMillis })
    const haveAllApplied = () => {
      const [leader] = cluster.leaders()
      if (leader === undefined) return false
      const { log, membership } = cluster.state(leader)
      return (
        membership._tag === "Simple" &&
        Membership.allMembers(membership).every(
          ({ id }) => lostData.has(id) || cluster.appliedIndex(id) === log.lastIndex
        )
      )
    }
    yield* cluster.until("every member has applied the whole log", haveAllApplied, { within: recoveryMillis })
    const isReady = ({ id }: { readonly id: NodeId }) =>
      lostData.has(id) || cluster.local(id).running.health.current().state !== "Checking"
    const areAllReady = () =>
      cluster
        .leaders()
        .some((leader) => Membership.allMembers(cluster.state(leader).membership).every(isReady))
    yield* cluster.until("every member has checked its state", areAllReady, { within: recoveryMillis })
  })

/** A fault may have failed the start of an application. Like a process supervisor, this starts those nodes again. */
const recoverApp = (cluster: Nodes) =>
  Effect.gen(function* () {
    for (const nodeId of cluster.nodeIds)
      if (cluster.app(nodeId)?._tag === "Failure") yield* cluster.restart(nodeId)
    const leader = yield* cluster.awaitLeader({ within: recoveryMillis })
    yield* cluster.until("the leader's app is built", () => cluster.app(leader) !== undefined, {
      within: recoveryMillis
    })
    const built = cluster.app(leader)!
    if (Exit.isFailure(built))
      yield* failIf(`the app of ${leader} fails: ${Cause.pretty(built.cause)}`, "App")
  })

const failIf = (problem: string | undefined, property: string): Effect.Effect<void> =>
  problem === undefined ? Effect.void : Effect.die(new Failed(property, problem))

/**
 * Runs a workload's subscribers, and gives them the items that they should have received.
 *
 * Returns the check for the end of the run.
 */
const startSubscribers = (
  machines: ReadonlyArray<Any>,
  { internals: { machine, makeMethods }, workload: { subscribers } }: Clients.Load,
  { seed }: Plan.Plan,
  { appliedAt, hosted, nodeIds }: Pick<Nodes, "appliedAt" | "hosted" | "nodeIds">
): Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope> => {
  if (subscribers === undefined) return Effect.succeed(Effect.succeed(undefined))
  const rng = makeRng(`${seed}/subscribers`)

  const expected = (request: Uint8Array): ReadonlyArray<Uint8Array> => {
    const replicas = new Replicas(machines.map(({ internals }) => internals.machine))
    const items: Array<Uint8Array> = []
    const subscription = replicas.get(machine.id)!.subscribe(request, () => undefined)
    for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
      for (let item = subscription.next(); item !== undefined; item = subscription.next()) items.push(item)
      const entry = appliedAt(index)
      if (entry === undefined) return items
      replicas.routeEntry(entry)
    }
  }

  const makeStreams = (subscribe: Channel["subscribe"]) =>
    makeMethods({ propose: onlyStreams, query: onlyStreams, subscribe }) as never
  const at = (nodeId: NodeId) =>
    makeStreams((options) => Stream.suspend(() => hosted(nodeId, machine.name).channel.subscribe(options)))
  const faultless = makeStreams(({ request }) =>
    Stream.suspend(() => Stream.fromIterable(expected(request())))
  )

  return Effect.map(subscribers({ nodeIds, rng, at }), (check) => Effect.suspend(() => check(faultless)))
}

const onlyStreams = () => Effect.die(new Error("the subscribers of a simulation may only follow streams"))
