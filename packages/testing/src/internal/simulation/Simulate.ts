/**
 * Tests state machines in many simulated runs, one for each seed.
 *
 * The first failing run ends the simulation. The error has the seed, the reduced plan and the last events. The same
 * seed gives the same failure on every machine.
 */
import type { Any, CommandOf, Each, Machines, Services, StateOf } from "@effect-raft/core/StateMachine"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import { toList } from "../cluster/TestCluster.ts"
import type * as FaultyDisk from "../disk/FaultyDisk.ts"
import * as Coverage from "./Coverage.ts"
import * as DrawPlan from "./DrawPlan.ts"
import * as Expectations from "./Expectations.ts"
import type * as Plan from "./Plan.ts"
import * as Simulation from "./Simulation.ts"
import { defaultPreemptAfterSteps } from "./VirtualRuntime.ts"
import type { Call, WorkloadFor } from "./Workload.ts"

/**
 * Settings of a simulated run. One that is not set is drawn from the seed, unless it has a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface RunOptions<M extends Machines = never> {
  /** The application that runs inside each node, as in `make`. It must wait for nothing but fibers and the `Clock`. */
  readonly app?: Layer.Layer<never, unknown, Services<M>> | undefined
  /** The number of members. Default: 1 to 7, depending on the seed; 5 with `faults: "none"`. */
  readonly size?: number | undefined
  /** The number of simulated clients. Default: 1 to 6, depending on the seed; 4 with `faults: "none"`. */
  readonly clients?: number | undefined
  /** The rate of calls, in virtual time. Default: 5 to 100, depending on the seed; 100 with `faults: "none"`. */
  readonly operationsPerSecond?: number | undefined
  /**
   * How long clients and faults run, in virtual time. Default: 5 to 20 seconds, depending on the seed; 20 seconds with
   * `faults: "none"`.
   */
  readonly duration?: Duration.Input | undefined
  /**
   * How often the leader sends heartbeats. The election timeout is five times as long, and at least 500 ms.
   * Default: 100 ms.
   */
  readonly heartbeatInterval?: Duration.Input | undefined
  /**
   * "swarm" selects a random set of faults for each seed. "overload" selects rushes, slow handlers, slow disks and pauses;
   * half of those runs have no other faults, and set their own clients and duration. "none" runs without faults.
   * Default: "swarm".
   */
  readonly faults?: "swarm" | "overload" | "none" | undefined
  /** Makes the disks of a run, such as `SimulatedFiles.make`. Default: `Faults.makeMemoryDisk`. */
  readonly disks?: FaultyDisk.Make | undefined
  /**
   * Whether the nodes keep a state in simulated files: that of the machine with `onDisk`, or else of the first. The files
   * contain the machine's snapshots. Default: in a quarter of the runs with faults.
   */
  readonly stateOnDisk?: boolean | undefined
  /** Whether the report has the trace. Default: false. */
  readonly trace?: boolean | undefined
}

/**
 * Settings of a series of runs.
 *
 * @category models
 * @since 0.1.0
 */
export interface SimulateOptions<M extends Machines> extends RunOptions<M> {
  /** The first seed; later runs use the following numbers. Default: 1. */
  readonly seed?: number | undefined
  /** The number of runs. Default: 100. */
  readonly runs?: number | undefined
  /** Called after each run that passed. Return `false` to end the simulation early. */
  readonly onRun?: ((progress: Summary, report: ReportFor<M>) => boolean | undefined) | undefined
}

/**
 * Totals of all runs. `counters` says how often each dangerous situation was reached, such as `truncations`.
 *
 * @category models
 * @since 0.1.0
 */
export interface Summary {
  readonly runs: number
  /** The seed of the last run. */
  readonly seed: number
  readonly events: number
  readonly virtualMillis: number
  readonly operations: number
  readonly counters: Coverage.Counters
}

/**
 * The result of one run.
 *
 * @category models
 * @since 0.1.0
 */
export interface Report<State, Command> extends Omit<Summary, "runs"> {
  /** `undefined` if all checks passed. `property` names the check, such as "Divergence" or "Liveness". */
  readonly failure: { readonly property: string; readonly message: string } | undefined
  /** The calls of one workload after the other, each with the name of its machine. */
  readonly history: ReadonlyArray<Call<State, Command> & { readonly machine: string }>
  /** The trace as text; empty without the option `trace`. */
  readonly trace: ReadonlyArray<string>
}

type ReportFor<M extends Machines> = Report<StateOf<Each<M>>, CommandOf<Each<M>>>

type Workloads<M extends Machines> = WorkloadFor<Each<M>> | ReadonlyArray<WorkloadFor<Each<M>>>

/**
 * A run failed. The message has the seed, the shortest schedule of faults that still fails, and the last events.
 *
 * @category models
 * @since 0.1.0
 */
export class SimulationFailed extends Error {
  override readonly name = "SimulationFailed"
  /** The run with that shortest schedule, and its trace. */
  readonly report: Report<never, unknown>

  constructor(message: string, report: Report<never, unknown>) {
    super(message)
    this.report = report
  }
}

/**
 * Runs one machine or a list in whole clusters under random faults, once for each seed, on virtual time. It checks Raft's safety
 * properties, the handlers as `make` does and that none of a machine in memory throws,
 * that all nodes have the same replies and states, that no acknowledged command is lost or applied twice, that a
 * scheduled command runs exactly once and never early, that a backup restores, and the workloads' own checks. Each call of a
 * client comes from one of the `workloads`, at random; a machine needs none. Dies with `SimulationFailed` at the first failure; the same seed fails on every machine.
 *
 * @example
 * ```ts
 * import { StateMachine } from "@effect-raft/core"
 * import { RaftTest } from "@effect-raft/testing"
 * import { Schema } from "effect"
 *
 * class Counter extends StateMachine.Service<Counter>()("Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
 * }) {}
 *
 * const adding = RaftTest.workload(Counter, { next: ({ rng }) => ({ _tag: "Add", by: rng.within([1, 9]) }) })
 * const test = RaftTest.simulate(Counter, adding, { runs: 50 })
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const simulate = <const M extends Machines>(
  machines: M,
  workloads: NoInfer<Workloads<M>>,
  options: NoInfer<SimulateOptions<M>> = {}
): Effect.Effect<Summary> =>
  Effect.gen(function* () {
    const { onRun, runs = 100, seed: first = 1 } = options
    const application = toApplication(machines, workloads, options)
    const run = (plan: Plan.Plan, trace: boolean | undefined) =>
      Simulation.runApplication(application, plan, { disks: options.disks, trace, checksHandlers: true })
    let summary = emptySummary(first)
    for (let seed = first; seed < first + runs; seed++) {
      const result = run(drawPlan(seed, options), options.trace)
      const { failure, plan } = result
      if (failure !== undefined) {
        const stillFails = (smaller: Plan.Plan) => run(smaller, false).failure?.property === failure.property
        // Expectations fit only their own plan: without its rush, any cluster would miss the goodput.
        const shrunk = failure.property === Expectations.property ? plan : shrink(plan, stillFails)
        const again = run(shrunk, true)
        // A machine that is not deterministic may pass this time.
        const traced = { ...again, failure: again.failure ?? failure }
        const message = describe({ seed, failure: traced.failure, report: traced })
        return yield* Effect.die(new SimulationFailed(message, toReport(seed, traced)))
      }
      const report = toReport(seed, result)
      summary = addToSummary(summary, report)
      if (onRun?.(summary, report) === false) break
      // A run is one synchronous call; other fibers can run between two runs.
      yield* Effect.yieldNow
    }
    return summary
  })

/**
 * Runs one seed in one synchronous call, for example on a worker thread. A failure is reported, and not reduced.
 *
 * @category functions
 * @since 0.1.0
 */
export const simulateSeed = <const M extends Machines>(
  machines: M,
  workloads: NoInfer<Workloads<M>>,
  seed: number,
  options: NoInfer<RunOptions<M>> = {}
): ReportFor<M> => {
  const { disks, trace } = options
  const application = toApplication(machines, workloads, options)
  const report = Simulation.runApplication(application, drawPlan(seed, options), {
    disks,
    trace,
    checksHandlers: true
  })
  return toReport(seed, report) as ReportFor<M>
}

const toApplication = <M extends Machines>(
  machines: M,
  workloads: Workloads<M>,
  { app }: RunOptions<M>
): Simulation.Application => {
  const application = { machines: toList<Any>(machines), workloads: toList<WorkloadFor<Any>>(workloads) }
  const unused = new Set(application.machines)
  for (const { machine } of application.workloads)
    if (!unused.delete(machine))
      throw new Error(
        `invalid workload for ${machine?.key}: expected at most one RaftTest.workload(machine, …) for each machine in the list`
      )
  return { ...application, app }
}

const drawPlan = (seed: number, options: Omit<RunOptions, "app">): Plan.Plan =>
  DrawPlan.draw(String(seed), {
    size: options.size,
    clients: options.clients,
    operationsPerSecond: options.operationsPerSecond,
    durationMillis: toMillis(options.duration),
    heartbeatIntervalMillis: toMillis(options.heartbeatInterval),
    faults: options.faults,
    stateOnDisk: options.stateOnDisk
  })

const toMillis = (duration: Duration.Input | undefined) =>
  duration === undefined ? undefined : Math.ceil(Duration.toMillis(duration))

const toReport = <State, Command>(
  seed: number,
  { plan: _, ...report }: Simulation.Report<State, Command>
): Report<State, Command> => ({
  ...report,
  seed,
  operations: report.history.length
})

/**
 * A summary of no runs.
 *
 * @category functions
 * @since 0.1.0
 */
export const emptySummary = (seed: number): Summary => ({
  runs: 0,
  seed,
  events: 0,
  virtualMillis: 0,
  operations: 0,
  counters: Coverage.zero()
})

/**
 * Adds the figures of one run to a summary. Missing counters count as 0.
 *
 * @category functions
 * @since 0.1.0
 */
export const addToSummary = (
  summary: Summary,
  run: Omit<Summary, "runs" | "counters"> & { readonly counters: Partial<Coverage.Counters> }
): Summary => ({
  runs: summary.runs + 1,
  seed: run.seed,
  events: summary.events + run.events,
  virtualMillis: summary.virtualMillis + run.virtualMillis,
  operations: summary.operations + run.operations,
  counters: Coverage.add(summary.counters, { ...Coverage.zero(), ...run.counters })
})

/** Number of events in the message. */
const shownEvents = 60

const describe = (options: {
  readonly seed: number
  readonly failure: Simulation.Failed
  readonly report: Pick<Simulation.Report<never, never>, "plan" | "trace">
}): string => {
  const { faults, ...rest } = options.report.plan
  return [
    `${options.failure.property}: ${options.failure.message.split("\n")[0]}`,
    "",
    `seed ${options.seed}; repeat it with: simulate(machines, workloads, { seed: ${options.seed}, runs: 1 })`,
    `after shrinking: ${JSON.stringify(rest)}`,
    ...faults.map(
      ({ atMillis, forMillis, fault }) => `  at ${atMillis} ms for ${forMillis} ms: ${JSON.stringify(fault)}`
    ),
    "",
    ...options.report.trace.slice(-shownEvents)
  ].join("\n")
}

// --- reducing a failing plan ---------------------------------------------------------------------------

/** Maximum number of attempts. */
const maxTries = 150

/**
 * Reduces a failing plan. Each step removes something: half of the faults, single faults, clients, time, network
 * faults, clock drift. A step is kept if `stillFails` returns true, which runs the plan and checks for the same
 * failure. The result is the smallest plan found within {@link maxTries}.
 */
const shrink = (plan: Plan.Plan, stillFails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let tries = 0
  const fails = (candidate: Plan.Plan): boolean => tries++ < maxTries && stillFails(candidate)
  let smallest = withFewerFaults(plan, fails)
  for (const simplify of simplifications) {
    let candidate = simplify(smallest)
    while (candidate !== undefined && fails(candidate)) {
      smallest = candidate
      candidate = simplify(smallest)
    }
  }
  return withFewerFaults(smallest, fails)
}

/** Removes faults in chunks of decreasing size (delta debugging). */
const withFewerFaults = (plan: Plan.Plan, fails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let smallest = plan
  for (let size = Math.ceil(plan.faults.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < smallest.faults.length;) {
      const faults = smallest.faults.filter((_, i) => i < at || i >= at + size)
      const candidate = { ...smallest, faults }
      if (fails(candidate)) smallest = candidate
      else at += size
    }
  }
  return smallest
}

/** Each returns a simpler plan, or `undefined` if it cannot simplify further. */
const simplifications: ReadonlyArray<(plan: Plan.Plan) => Plan.Plan | undefined> = [
  (plan) =>
    plan.durationMillis > 1_000
      ? { ...plan, durationMillis: Math.floor(plan.durationMillis / 2) }
      : undefined,
  (plan) => (plan.clients > 1 ? { ...plan, clients: plan.clients - 1 } : undefined),
  (plan) =>
    plan.operationsPerSecond > 2
      ? { ...plan, operationsPerSecond: Math.floor(plan.operationsPerSecond / 2) }
      : undefined,
  (plan) => (plan.sessions === null ? undefined : { ...plan, sessions: null }),
  (plan) => plan.stateOnDisk && { ...plan, stateOnDisk: undefined },
  (plan) => (plan.interleave ? { ...plan, interleave: false } : undefined),
  (plan) =>
    plan.preemptAfterSteps < defaultPreemptAfterSteps
      ? { ...plan, preemptAfterSteps: defaultPreemptAfterSteps }
      : undefined,
  (plan) => withNetwork(plan, plan.network.loss > 0, { loss: 0 }),
  (plan) => withNetwork(plan, plan.network.duplication > 0, { duplication: 0 }),
  (plan) => withNetwork(plan, plan.network.heldRequests > 0, { heldRequests: 0 }),
  (plan) => withNetwork(plan, plan.network.heldReplies > 0, { heldReplies: 0 }),
  (plan) => withNetwork(plan, plan.network.delayMillis[1] > 0, { delayMillis: [0, 0] }),
  (plan) =>
    plan.driftPerMille.some((drift) => drift !== 0)
      ? { ...plan, driftPerMille: plan.driftPerMille.map(() => 0) }
      : undefined,
  (plan) =>
    plan.diskMillis.some((millis) => millis > 0)
      ? { ...plan, diskMillis: plan.diskMillis.map(() => 0) }
      : undefined,
  (plan) => (plan.notifyLost ? { ...plan, notifyLost: false } : undefined)
]

const withNetwork = (
  plan: Plan.Plan,
  applies: boolean,
  simpler: Partial<Plan.Plan["network"]>
): Plan.Plan | undefined => (applies ? { ...plan, network: { ...plan.network, ...simpler } } : undefined)
