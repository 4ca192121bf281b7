/**
 * Tests a state machine in many simulated runs, one for each seed.
 *
 * The first failing run ends the simulation. The error has the seed, the reduced plan and the last events. The same
 * seed gives the same failure on every machine.
 */
import * as Effect from "effect/Effect"
import * as Coverage from "./Coverage.ts"
import * as DrawPlan from "./DrawPlan.ts"
import type * as Plan from "./Plan.ts"
import * as Simulation from "./Simulation.ts"
import { defaultPreemptAfterSteps } from "./VirtualRuntime.ts"
import type { Workload } from "./Workload.ts"
import type { Program } from "../cluster/TestCluster.ts"

export interface Options<Command, View> extends DrawPlan.Bounds, Simulation.RunOptions {
  /** The first seed; later runs use the following numbers. Default: 1. */
  readonly seed?: number
  /** Number of runs. Default: 100. */
  readonly runs?: number
  /** Called after each successful run. Return `false` to end the simulation early. */
  readonly onRun?: (progress: Summary, run: Simulation.Report<Command, View>) => boolean | undefined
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

/** A run failed. The message describes the failure for people. */
export class SimulationFailed extends Error {
  readonly seed: number
  readonly property: string
  /** The original plan; `shrunk` is the reduced one. */
  readonly plan: Plan.Plan
  readonly shrunk: Plan.Plan
  /** The run of the reduced plan, with its trace. */
  readonly report: Simulation.Report<unknown, unknown>

  constructor(options: {
    readonly seed: number
    readonly plan: Plan.Plan
    readonly failure: Simulation.Failed
    readonly report: Simulation.Report<unknown, unknown>
  }) {
    super(describe(options))
    this.name = "SimulationFailed"
    this.seed = options.seed
    this.property = options.failure.property
    this.plan = options.plan
    this.shrunk = options.report.plan
    this.report = options.report
  }
}

/** Runs one seed after the other. Dies with {@link SimulationFailed} at the first failure. */
export const simulate = <Command, Reply, View>(
  machine: Program<Command, Reply, View>,
  workload: Workload<Command, View>,
  options: Options<Command, View> = {}
): Effect.Effect<Summary> =>
  Effect.gen(function* () {
    const first = options.seed ?? 1
    let summary = emptySummary(first)
    for (let seed = first; seed < first + (options.runs ?? 100); seed++) {
      const report = runSeed(machine, workload, seed, options)
      if (report.failure !== undefined)
        return yield* Effect.die(explain(machine, workload, options, seed, report))
      summary = addToSummary(summary, { ...report, seed, operations: report.history.length })
      if (options.onRun?.(summary, report) === false) break
      // A run is one synchronous call; other fibers can run between two runs.
      yield* Effect.yieldNow
    }
    return summary
  })

/** Runs one seed. */
export const runSeed = <Command, Reply, View>(
  machine: Program<Command, Reply, View>,
  workload: Workload<Command, View>,
  seed: number,
  options: DrawPlan.Bounds & Simulation.RunOptions
): Simulation.Report<Command, View> =>
  Simulation.run(machine, workload, DrawPlan.draw(String(seed), options), options)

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

const explain = <Command, Reply, View>(
  machine: Program<Command, Reply, View>,
  workload: Workload<Command, View>,
  options: Options<Command, View>,
  seed: number,
  report: Simulation.Report<Command, View>
): SimulationFailed => {
  const { plan, failure } = report
  const again = (smaller: Plan.Plan) =>
    Simulation.run(machine, workload, smaller, { ...options, trace: false })
  const shrunk = shrink(plan, (smaller) => again(smaller).failure?.property === failure!.property)
  const traced = Simulation.run(machine, workload, shrunk, { ...options, trace: true })
  return new SimulationFailed({
    seed,
    plan,
    failure: traced.failure ?? failure!,
    report: traced as Simulation.Report<unknown, unknown>
  })
}

/** Number of events in the message. */
const shownEvents = 60

const describe = (options: {
  readonly seed: number
  readonly failure: Simulation.Failed
  readonly report: Simulation.Report<unknown, unknown>
}): string => {
  const { faults, ...rest } = options.report.plan
  return [
    `${options.failure.property}: ${options.failure.message.split("\n")[0]}`,
    "",
    `seed ${options.seed}; repeat it with: simulate(machine, workload, { seed: ${options.seed}, runs: 1 })`,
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
