/** The simulation of a `StateMachine`: its typed workload and reports, on top of `Simulate`. */
import type { Channel, Class } from "@effect-raft/core/StateMachine"
import type { History, Reply, Tagged } from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type * as FaultyDisk from "../disk/FaultyDisk.ts"
import type { Operation } from "../linearizability/History.ts"
import type { Dice } from "../network/LinkFaults.ts"
import * as Simulate from "./Simulate.ts"
import type * as Simulation from "./Simulation.ts"
import type * as Untyped from "./Workload.ts"
import * as MachineChecks from "../invariants/MachineChecks.ts"

/**
 * A linearizable read of the state. `label` tells the `check` of a workload what was read.
 *
 * @category models
 * @since 0.1.0
 */
export interface Read<State> {
  (state: State): unknown
  readonly label?: string
}

/**
 * The answer to a command or a read.
 *
 * @category models
 * @since 0.1.0
 */
export interface Answer {
  /** The success or the declared error of the command, or the result of the read. */
  readonly value: unknown
  readonly isError: boolean
  /** The command's index in the log; 0 for a read. */
  readonly index: number
}

/**
 * A command or a read of a simulated client, with its times and its outcome.
 *
 * @category models
 * @since 0.1.0
 */
export type Call<State, Command> = Operation<Command | Read<State>, Answer>

/**
 * What a simulated client knows when it selects its next request.
 *
 * @category models
 * @since 0.1.0
 */
export interface Turn<State, Command> {
  /** The only allowed source of random numbers. */
  readonly dice: Dice
  readonly client: number
  /** The number of earlier requests of this client. */
  readonly count: number
  /** Its last request, and the outcome. */
  readonly last: Pick<Call<State, Command>, "input" | "outcome"> | undefined
}

/**
 * The methods of a state machine that return a stream.
 *
 * @category models
 * @since 0.1.0
 */
export type Streams<Methods> = {
  readonly [
    K in keyof Methods as Methods[K] extends (...args: never) => Stream.Stream<unknown, unknown> ? K : never
  ]: Methods[K]
}

/**
 * What the clients in a simulation do, and how their results are checked.
 *
 * @category models
 * @since 0.1.0
 */
export interface Workload<State, Command, Methods = unknown> {
  /** Returns the next command, or a function that reads the state. The checks find more if the commands differ. */
  readonly next: (turn: Turn<State, Command>) => Command | Read<State>
  /** Checked on every node after every command. The run fails if it returns `false` or throws. */
  readonly invariant?: (state: State) => boolean | void
  /** Checks all calls at the end of a run. Returns a description of an error, or `undefined`. */
  readonly check?: (history: ReadonlyArray<Call<State, Command>>) => string | undefined
  /**
   * Starts fibers that follow the machine's streams; a stream of `at(nodeId)` fails when that node stops. Returns their
   * check, which runs after the recovery. The streams of `expected` have what a subscriber from the start of a run without
   * faults would have received, and then end.
   */
  readonly subscribers?: (nodes: {
    readonly nodeIds: ReadonlyArray<string>
    readonly dice: Dice
    readonly at: (nodeId: string) => Streams<Methods>
  }) => Effect.Effect<(expected: Streams<Methods>) => Effect.Effect<string | undefined>, never, Scope.Scope>
}

/**
 * Settings of a simulated run. One that is not set is drawn from the seed, unless it has a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface RunOptions {
  /** The number of members. */
  readonly size?: number | undefined
  readonly clients?: number | undefined
  readonly operationsPerSecond?: number | undefined
  /** How long clients and faults run, in virtual time. */
  readonly duration?: Duration.Input | undefined
  /** The election timeout becomes at least five times as long. */
  readonly heartbeatInterval?: Duration.Input | undefined
  /** "swarm", the default, selects a random set of faults for each seed. */
  readonly faults?: "swarm" | "none" | undefined
  /** Makes the disks of a run, such as `SimulatedFiles.make`. Default: `Faults.makeMemoryDisk`. */
  readonly disks?: FaultyDisk.Make | undefined
  /**
   * Whether the nodes keep the state in simulated files, as they do for a machine with `onDisk`. The files contain the
   * machine's snapshots. Default: in a quarter of the runs with faults.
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
export interface SimulateOptions<State, Command> extends RunOptions {
  /** The first seed; later runs use the following numbers. Default: 1. */
  readonly seed?: number | undefined
  /** The number of runs. Default: 100. */
  readonly runs?: number | undefined
  /** Called after each run that passed. Return `false` to end the simulation early. */
  readonly onRun?:
    | ((progress: Simulate.Summary, report: Report<State, Command>) => boolean | undefined)
    | undefined
}

/**
 * The result of one run.
 *
 * @category models
 * @since 0.1.0
 */
export interface Report<State, Command> extends Omit<Simulate.Summary, "runs"> {
  /** `undefined` if all checks passed. `property` names the check, such as "Divergence" or "Liveness". */
  readonly failure: { readonly property: string; readonly message: string } | undefined
  readonly history: ReadonlyArray<Call<State, Command>>
  /** The trace as text and as data; empty without the option `trace`. */
  readonly trace: ReadonlyArray<string>
}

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
 * Runs the machine in whole clusters under random faults, once for each seed, on virtual time. It checks Raft's safety
 * properties, the handlers as `make` does and that none throws,
 * that all nodes have the same replies and states, that no acknowledged command is lost or applied twice, and the
 * workload's own checks. Dies with `SimulationFailed` at the first failure; the same seed fails on every machine.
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
 * const test = RaftTest.simulate(Counter, { next: ({ dice }) => ({ _tag: "Add", by: dice.within([1, 9]) }) }, { runs: 50 })
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const simulate = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  workload: NoInfer<Workload<State, Command, Methods>>,
  options: NoInfer<SimulateOptions<State, Command>> = {}
): Effect.Effect<Simulate.Summary> => {
  const { program, toReport, untyped } = adapt(machine, workload)
  const { onRun, runs = 100, seed = 1 } = options
  return Simulate.simulate(program, untyped, {
    ...toNumbers(options),
    seed,
    runs,
    onRun: (progress, report) => onRun?.(progress, toReport(progress.seed, report))
  }).pipe(
    Effect.catchDefect((defect) => {
      if (!(defect instanceof Simulate.SimulationFailed)) return Effect.die(defect)
      const report = toReport(defect.seed, defect.report as UntypedReport)
      return Effect.die(new SimulationFailed(defect.message, report))
    })
  )
}

/**
 * Runs one seed in one synchronous call, for example on a worker thread. A failure is reported, and not reduced.
 *
 * @category functions
 * @since 0.1.0
 */
export const simulateSeed = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  workload: NoInfer<Workload<State, Command, Methods>>,
  seed: number,
  options: RunOptions = {}
): Report<State, Command> => {
  const { program, toReport, untyped } = adapt(machine, workload)
  return toReport(seed, Simulate.runSeed(program, untyped, seed, toNumbers(options)))
}

const toNumbers = (options: RunOptions) => ({
  size: options.size,
  clients: options.clients,
  operationsPerSecond: options.operationsPerSecond,
  durationMillis: toMillis(options.duration),
  heartbeatIntervalMillis: toMillis(options.heartbeatInterval),
  faults: options.faults,
  disks: options.disks,
  stateOnDisk: options.stateOnDisk,
  trace: options.trace
})

const toMillis = (duration: Duration.Input | undefined) =>
  duration === undefined ? undefined : Math.ceil(Duration.toMillis(duration))

type View = History<unknown>
type UntypedCall = Untyped.Completed<Tagged, View>
type UntypedReport = Simulation.Report<Tagged, View>

const adapt = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  { check, invariant, next, subscribers }: Workload<State, Command, Methods>
) => {
  const reads = new WeakMap<object, Read<State>>()

  const toCall = <C extends Pick<UntypedCall, "input" | "outcome">>({ input, outcome, ...rest }: C) => {
    const request = input._tag === "Read" ? reads.get(input.query)! : (input.command as Command)
    if (outcome._tag !== "Ok") return { ...rest, input: request, outcome }
    const { index, value } = outcome.output
    const result =
      input._tag === "Read"
        ? { value, isError: false }
        : machine.internals.resultOf(input.command._tag, value as Reply)
    const output: Answer = { value: result.value, isError: result.isError, index }
    return { ...rest, input: request, outcome: { _tag: "Ok" as const, output } }
  }

  const streamsOf = (
    subscribe: (request: Uint8Array) => ReturnType<Channel["subscribe"]>
  ): Streams<Methods> =>
    machine.fromChannel({
      propose: onlyStreams,
      query: onlyStreams,
      subscribe: ({ request }) => Stream.suspend(() => subscribe(request()))
    })

  const untyped: Untyped.Workload<Tagged, View> = {
    next: ({ last, ...turn }) => {
      const request = next({ ...turn, last: last && toCall(last) })
      if (typeof request !== "function") return { _tag: "Propose", command: request as Tagged }
      const read = request as Read<State>
      const query = ({ current }: View) => read(machine.internals.implementation.stateOf(current) as State)
      reads.set(query, read)
      return { _tag: "Read", query }
    },
    check: check && ((history) => check(history.map(toCall))),
    subscribers:
      subscribers &&
      (({ dice, nodeIds, subscribe }) =>
        Effect.map(
          subscribers({ dice, nodeIds, at: (nodeId) => streamsOf((request) => subscribe(nodeId, request)) }),
          (verify) => (expected) => verify(streamsOf((request) => Stream.fromIterable(expected(request))))
        ))
  }

  const toReport = (
    seed: number,
    { plan: _, history, ...report }: UntypedReport
  ): Report<State, Command> => ({
    ...report,
    seed,
    operations: history.length,
    history: history.map(toCall)
  })

  return {
    program: MachineChecks.make(machine.internals, { invariant, mustNotThrow: true }),
    untyped,
    toReport
  }
}

const onlyStreams = () => Effect.die(new Error("the subscribers of a simulation may only follow streams"))
