/**
 * Tests state machines, or a service on `Raft`, in many simulated runs, one for each seed.
 *
 * The first failing run ends the simulation. The error has the seed, the reduced plan and the last events. The same
 * seed gives the same failure on every machine.
 */
import { GroupId } from "@effect-raft/core/Identity"
import type * as Raft from "@effect-raft/core/Raft"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { Any, CommandOf, Each, Machines, Services, StateOf } from "@effect-raft/core/StateMachine"
import { decodeOption, NodeOptions } from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { Failed } from "../cluster/Failures.ts"
import type { ServiceChecks } from "../cluster/ServiceCluster.ts"
import { toList } from "../cluster/TestCluster.ts"
import type * as FaultyDisk from "../disk/FaultyDisk.ts"
import type { Operation } from "../linearizability/History.ts"
import type { Network } from "../network/Rpc.ts"
import * as Coverage from "./Coverage.ts"
import * as DrawPlan from "./DrawPlan.ts"
import * as DrawServicePlan from "./DrawServicePlan.ts"
import * as Expectations from "./Expectations.ts"
import type * as Plan from "./Plan.ts"
import type * as Run from "./Run.ts"
import * as ServiceSimulation from "./ServiceSimulation.ts"
import type { ServiceWorkload } from "./ServiceSimulation.ts"
import { shrink } from "./Shrink.ts"
import * as Simulation from "./Simulation.ts"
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
 * Settings of a series of runs of a service. `A` is what its layer provides.
 *
 * @category models
 * @since 0.1.0
 */
export interface SimulateServiceOptions<A, Input, Output>
  extends ServiceChecks<A>, Pick<SimulateOptions<never>, "disks" | "duration" | "runs" | "seed" | "trace"> {
  /** The number of members of each group. Default: 3 or 5, depending on the seed. */
  readonly size?: number | undefined
  /** The number of clients. Default: 3 to 6, depending on the seed. */
  readonly clients?: number | undefined
  /** The rate of requests that all clients together would reach if answers took no time. Default: 20 or 50, depending on the seed. */
  readonly operationsPerSecond?: number | undefined
  /** The `config` of every node. Default: `snapshotTrailingEntries` depends on the seed, like some of Raft's internal limits. */
  readonly config?: Raft.Config | undefined
  /** "swarm" selects a random set of faults for each seed, and "none" runs without faults. Default: "swarm". */
  readonly faults?: "swarm" | "none" | undefined
  /** Called after each run that passed. Return `false` to end the simulation early. */
  readonly onRun?:
    | ((progress: Summary, report: Report<Operation<Input, Output>>) => boolean | undefined)
    | undefined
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
 * The result of one run. `Entry` is a call in its history.
 *
 * @category models
 * @since 0.1.0
 */
export interface Report<Entry> extends Omit<Summary, "runs"> {
  /** `undefined` if all checks passed. `property` names the check, such as "Divergence" or "Liveness". */
  readonly failure: { readonly property: string; readonly message: string } | undefined
  /** The calls of the clients. With machines, those of one workload come after the other, each with the name of its machine. */
  readonly history: ReadonlyArray<Entry>
  /** The trace as text; empty without the option `trace`. */
  readonly trace: ReadonlyArray<string>
}

type ReportFor<M extends Machines> = Report<
  Call<StateOf<Each<M>>, CommandOf<Each<M>>> & { readonly machine: string }
>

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
  readonly report!: Report<Operation<unknown, unknown>>

  constructor(message: string, report: SimulationFailed["report"], cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    // Not enumerable, or a test runner would print the whole trace.
    Object.defineProperty(this, "report", { value: report, enumerable: false })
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
  Effect.flatMap(Effect.context(), (context) => {
    const application = toApplication(machines, workloads, options)
    return sweep({
      ...options,
      draw: (seed) => drawPlan(seed, options),
      settingsOf: ({ faults: _, ...settings }) => settings,
      run: (plan, trace) =>
        Simulation.runApplication(application, plan, {
          context,
          disks: options.disks,
          trace,
          checksHandlers: true
        })
    })
  })

/**
 * Like {@link simulate}, for a service of your own on `Raft`. Its clerks call it through the simulated `Network`, while the nodes have
 * the same faults as there, apart from backups. A run fails if a safety property of Raft is violated, if the service fails on a node,
 * if the history is not linearizable, or if a client gets no answer after the faults have ended.
 *
 * For a service with several Raft groups, pass a layer for each `groupId`. Each group gets a cluster of the same size, and each fault
 * hits one of them. The layers and the clerks must wait for nothing but fibers and the `Clock`. Other requirements of the layers come from the
 * caller. All runs share those, so a seed repeats only if they have no state.
 *
 * @example
 * ```ts
 * import type { Raft } from "@effect-raft/core/Raft"
 * import { Linearizability, RaftTest } from "@effect-raft/testing"
 * import { Context, Effect, type Layer } from "effect"
 *
 * class Store extends Context.Service<
 *   Store,
 *   { readonly handle: (input: Linearizability.KvInput) => Effect.Effect<string | null, Error> }
 * >()("app/Store") {}
 * declare const layer: Layer.Layer<Store, never, Raft>
 *
 * const test = RaftTest.simulateService(layer, {
 *   model: Linearizability.KvModel,
 *   next: ({ client, count, rng }) =>
 *     rng.happens(0.5) ? { op: "get", key: "k" } : { op: "put", key: "k", value: `${client}.${count}` },
 *   // This clerk tries each server in turn, which may apply a put twice.
 *   makeClerk: ({ addresses }) =>
 *     RaftTest.Network.useSync(({ connect }) => (input) =>
 *       Effect.firstSuccessOf(addresses.map((address) => connect(Store, address).handle(input)))
 *     )
 * })
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const simulateService = <
  Service extends Layer.Any | Readonly<Record<string, Layer.Any>>,
  State,
  Input,
  Output
>(
  service: Service,
  workload: Pick<ServiceWorkload<State, Input, Output>, "model"> &
    NoInfer<ServiceWorkload<State, Input, Output>>,
  options: NoInfer<SimulateServiceOptions<Layer.Success<LayerOf<Service>>, Input, Output>> = {}
): Effect.Effect<Summary, never, Exclude<Layer.Services<LayerOf<Service>>, Raft.Raft | Network>> =>
  Effect.gen(function* () {
    const context = yield* Effect.context()
    const { compareSnapshots, describeCommand, disks, failure } = options
    const config = yield* NodeOptions.toConfig(options.config, NodeOptions.configNames)
    const layers = new Map(Layer.isLayer(service) ? [[undefined, service]] : yield* toGroups(service))
    const tested = { layers, config, compareSnapshots, describeCommand, failure } as ServiceSimulation.Service
    return yield* sweep({
      ...options,
      draw: (seed) => DrawServicePlan.draw(String(seed), toBounds(options), Array.from(layers.keys())),
      settingsOf: DrawServicePlan.settingsOf,
      run: (plan, trace) => ServiceSimulation.run(tested, workload, plan, { context, disks, trace })
    })
  }).pipe(Effect.orDie)

type LayerOf<Service> = Service extends Layer.Any ? Service : Extract<Service[keyof Service], Layer.Any>

const toGroups = Effect.fnUntraced(function* (layers: object) {
  const groups: Array<[string | undefined, unknown]> = Object.entries(layers)
  if (groups.length === 0 || !groups.every(([, layer]) => Layer.isLayer(layer)))
    return yield* new InvalidOptions({
      option: "service",
      detail: "expected a Layer, or a Layer for each groupId"
    })
  for (const [groupId] of groups) yield* decodeOption("groupId", GroupId, groupId)
  return groups
})

/** Runs one seed after the other, and dies with the first failure after it has reduced its plan. */
const sweep = Effect.fnUntraced(function* <Entry extends Operation<unknown, unknown>>(
  options: Pick<SimulateOptions<never>, "clients" | "runs" | "seed" | "size" | "trace"> & {
    readonly onRun?: ((progress: Summary, report: Report<Entry>) => boolean | undefined) | undefined
    readonly draw: (seed: number) => Plan.Plan
    /** What the message of a failure shows of a plan, beside its faults. */
    readonly settingsOf: (plan: Plan.Plan) => object
    readonly run: (plan: Plan.Plan, trace: boolean | undefined) => Run.Report<Entry>
  }
) {
  const { draw, onRun, run, runs = 100, seed: first = 1 } = options
  // With 0 the test would pass, and have tested nothing.
  for (const name of ["runs", "size", "clients"] as const)
    yield* Effect.orDie(
      decodeOption(name, Schema.optional(Schema.Int.check(Schema.isGreaterThan(0))), options[name])
    )
  yield* Effect.orDie(decodeOption("seed", Schema.Int, first))
  let summary = emptySummary(first)
  for (let seed = first; seed < first + runs; seed++) {
    const result = run(draw(seed), options.trace)
    const { failure, plan } = result
    if (failure !== undefined) {
      const stillFails = (smaller: Plan.Plan) => run(smaller, false).failure?.property === failure.property
      // Expectations fit only their own plan: without its rush, any cluster would miss the goodput.
      const shrunk = failure.property === Expectations.property ? plan : shrink(plan, stillFails)
      const again = run(shrunk, true)
      // Code that is not deterministic may pass this time.
      const last = again.failure ?? failure
      const report = toReport(seed, { ...again, failure: last })
      return yield* Effect.die(
        new SimulationFailed(
          describe(seed, last, options.settingsOf(shrunk), shrunk.faults),
          report,
          last.cause
        )
      )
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
  DrawPlan.draw(String(seed), toBounds(options))

const toBounds = (options: Omit<RunOptions, "app">): DrawPlan.Bounds => ({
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

const toReport = <Entry>(
  seed: number,
  { failure, plan: _, ...report }: Run.Report<Entry>
): Report<Entry> => ({
  ...report,
  failure: failure && { property: failure.property, message: failure.detail },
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

const describe = (
  seed: number,
  { detail, events, property }: Failed,
  settings: object,
  faults: Plan.Plan["faults"]
): string =>
  [
    `${property}: ${detail}`,
    "",
    `seed ${seed}; to repeat it, add the options { seed: ${seed}, runs: 1 }`,
    `after shrinking: ${JSON.stringify(settings)}`,
    ...faults.map(
      ({ atMillis, fault, forMillis, groupId }) =>
        `  at ${atMillis} ms for ${forMillis} ms${groupId === undefined ? "" : ` in ${groupId}`}: ${JSON.stringify(fault)}`
    ),
    "",
    ...events
  ].join("\n")
