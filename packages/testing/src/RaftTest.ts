/**
 * Tests a state machine in a cluster in memory.
 *
 * `make` starts a cluster for a test of a particular situation: a node crashes, a link fails. It advances the
 * `TestClock`.
 *
 * ```ts
 * it.effect("survives its leader", () =>
 *   Effect.gen(function*() {
 *     const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "1" })
 *     yield* cluster.client.Increment({ by: 1 })
 *     yield* cluster.kill(yield* cluster.awaitLeader())
 *     assert.strictEqual(yield* cluster.client.Increment({ by: 1 }), 2)
 *   }))
 * ```
 *
 * `simulate` runs the machine under random faults, once for each seed.
 *
 * ```ts
 * it.effect("holds under faults", () =>
 *   RaftTest.simulate(Counter, { next: ({ dice }) => ({ _tag: "Increment", by: dice.within([1, 5]) }) }, { runs: 200 }))
 * ```
 *
 * Both also take a machine of the module `Machine`, with `propose` and `read` instead of methods.
 */
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { RaftStartError, MachineClass } from "@effect-raft/core/internal/Raft"
import type { Class } from "@effect-raft/core/StateMachine"
import type { History } from "@effect-raft/core/internal/machine/History"
import type { Tagged } from "@effect-raft/core/internal/machine/Implementation"
import type { NodeId } from "@effect-raft/core/internal/model/NodeId"
import * as MachineCluster from "./internal/cluster/MachineCluster.ts"
import * as TestCluster from "./internal/cluster/TestCluster.ts"
import type { Cluster, Options } from "./internal/cluster/TestCluster.ts"
import * as Simulate from "./internal/simulation/Simulate.ts"
import type { Options as SimulateOptions, Summary } from "./internal/simulation/Simulate.ts"
import type { Turn, Workload } from "./internal/simulation/Workload.ts"

export { NotReached } from "./internal/cluster/TestCluster.ts"
export type { MachineCluster } from "./internal/cluster/MachineCluster.ts"
export type { Cluster, Options } from "./internal/cluster/TestCluster.ts"
export { SimulationFailed } from "./internal/simulation/Simulate.ts"
export type { Options as SimulateOptions, Summary } from "./internal/simulation/Simulate.ts"
export type { Completed, Request, Turn, Workload } from "./internal/simulation/Workload.ts"

/**
 * Starts a cluster that runs until the scope closes. `programOf` selects the version of the state machine that a node
 * uses from its next start.
 */
export const make: {
  <Self, Name extends string, State, Command, Methods>(
    machine: Class<Self, Name, State, Command, Methods>,
    options: Options,
    programOf?: (nodeId: NodeId) => Class<Self, Name, State, Command, Methods>
  ): Effect.Effect<MachineCluster.MachineCluster<State, Methods>, RaftStartError, Scope.Scope>
  <Self, Command, Reply, View>(
    machine: MachineClass<Self, Command, Reply, View>,
    options: Options,
    programOf?: (nodeId: NodeId) => MachineClass<Self, Command, Reply, View>
  ): Effect.Effect<Cluster<Command, Reply, View>, RaftStartError, Scope.Scope>
} = ((machine: object, options: Options, programOf: never) =>
  "internals" in machine
    ? MachineCluster.make(machine as never, options, programOf)
    : TestCluster.make(machine as never, options, programOf)) as never

/** The requests of the clients in a simulation. */
export interface MachineWorkload<State, Command> {
  /** Returns the next command, or a function that reads the state. Take all random numbers from `turn.dice`. */
  readonly next: (
    turn: Pick<Turn<never, never>, "client" | "count" | "dice">
  ) => Command | ((state: State) => unknown)
}

/** Runs one seed after the other under random faults. Dies with `SimulationFailed` at the first failure. */
export const simulate: {
  <Self, Name extends string, State, const Command, Methods>(
    machine: Class<Self, Name, State, Command, Methods>,
    workload: MachineWorkload<State, Command>,
    options?: SimulateOptions<Tagged, History<unknown>>
  ): Effect.Effect<Summary>
  <Self, Command, Reply, View>(
    machine: MachineClass<Self, Command, Reply, View>,
    workload: Workload<Command, View>,
    options?: SimulateOptions<Command, View>
  ): Effect.Effect<Summary>
} = ((machine: object, workload: never, options: never) =>
  "internals" in machine
    ? Simulate.simulate(
        (machine as Class<unknown, string, unknown, Tagged, unknown>).internals.machine,
        toWorkload(workload),
        options
      )
    : Simulate.simulate(machine as never, workload, options)) as never

const toWorkload = ({ next }: MachineWorkload<unknown, Tagged>): Workload<Tagged, History<unknown>> => ({
  next: (turn) => {
    const request = next(turn)
    return typeof request === "function"
      ? { _tag: "Read", query: ({ state }) => request(state) }
      : { _tag: "Propose", command: request }
  }
})
