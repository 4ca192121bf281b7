/**
 * Tests state machines, and the application around them, in a whole cluster in memory: real nodes, a simulated network and disks, and virtual time.
 *
 * {@link make} starts a cluster for a particular situation, such as a partition. {@link simulate} runs the machines under
 * random faults. {@link makeService} starts a cluster of your own service on `Raft`. All of them check the
 * safety properties of the Raft paper (figure 3) at each step of each node.
 *
 * @since 0.1.0
 */
import type * as Raft from "@effect-raft/core/Raft"
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import type { RaftError } from "@effect-raft/core/RaftError"
import type { MachineNode, RaftNode, StartError } from "@effect-raft/core/RaftNode"
import type { Any, CommandOf, Each, Machines, Services, StateOf } from "@effect-raft/core/StateMachine"
import { NodeOptions, RaftOptions } from "@effect-raft/core/unstable"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Control from "./internal/cluster/ClusterControl.ts"
import * as ServiceNodes from "./internal/cluster/ServiceCluster.ts"
import * as TestCluster from "./internal/cluster/TestCluster.ts"
import type { Invariant } from "./internal/invariants/MachineChecks.ts"

export type { ClusterControl, ClusterOptions } from "./internal/cluster/ClusterControl.ts"
export { NotReached } from "./internal/cluster/Nodes.ts"
export type { Invariant } from "./internal/invariants/MachineChecks.ts"
export {
  addToSummary,
  emptySummary,
  type Report,
  type RunOptions,
  simulate,
  type SimulateOptions,
  simulateSeed,
  SimulationFailed,
  type Summary
} from "./internal/simulation/Simulate.ts"
export {
  type Answer,
  type Call,
  type Read,
  type Streams,
  type Turn,
  type Workload,
  workload,
  type WorkloadFor
} from "./internal/simulation/Workload.ts"

/**
 * The settings of a cluster; all have a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface Options<M extends Machines, A = never, E = never, R = never> extends Control.ClusterOptions {
  /** The `config` of every node. */
  readonly config?: RaftConfig | undefined
  /** Conditions on the states: `[RaftTest.invariant(Bank, (accounts) => …)]`. */
  readonly invariants?: ReadonlyArray<Invariant> | undefined
  /** Earlier versions or releases of the machines, or only some of them, which the nodes run until {@link Cluster.deploy}. */
  readonly startWith?: Versions<M> | undefined
  /**
   * The application that runs inside each node, such as `Shop.layerJobs(…)`. It is built anew at each start, with that node's
   * machines, their `Node`s and `RaftNode`. Its other requirements come from the caller of `make`, and all nodes share them.
   */
  readonly app?: Layer.Layer<A, E, R> | undefined
}

/**
 * A running cluster. Virtual time passes only in the methods of `client`, `at` and `remote`, while a node stops or builds its `app`, and in
 * `awaitLeader`, `until`, `drive` and `advance`. A node id or a machine that the cluster does not have is a defect.
 *
 * @category models
 * @since 0.1.0
 */
export interface Cluster<M extends Machines, A = never, E = never> extends Control.ClusterControl<E> {
  /**
   * The service of a state machine, as `yield* Counter` returns it, through a running node that knows the leader. Its
   * commands are retried and applied exactly once.
   */
  readonly client: <One extends Each<M>>(machine: One) => One["Service"]
  /** The methods through one node, without retries: `error.outcome` says whether a command may have been applied. */
  readonly at: <One extends Each<M>>(machine: One, nodeId: string) => One["Service"]
  /** Like `at`, for a remote client that has this version of the state machine, such as one that was not upgraded yet. */
  readonly remote: <One extends Version<M>>(machine: One, nodeId: string) => One["Service"]
  /** The `RaftNode` of a node's latest start. Its calls do not advance the time: pass them to `drive`. */
  readonly node: (nodeId: string) => RaftNode["Service"]
  /** Likewise, what `yield* Counter.Node` returns in that node. */
  readonly machineNode: <One extends Each<M>>(
    machine: One,
    nodeId: string
  ) => MachineNode<StateOf<One>, CommandOf<One>, One["Service"]>
  /** The state that a running node has now, which may be stale. */
  readonly stateOf: <One extends Each<M>>(machine: One, nodeId: string) => StateOf<One>
  /** The services of `app` in a running node, and those that it was built with, for `Effect.provide`. Use them with `drive`. */
  readonly app: (nodeId: string) => Context.Context<A | Services<M>>

  /**
   * Restarts a node with other versions or releases of the machines, or only some of them, as in a rolling upgrade or a rollback.
   * It waits up to 10 seconds for the migrations of a SQL machine, and fails with `MigrationFailed` or `MigrationChanged`.
   */
  readonly deploy: (nodeId: string, machines: Versions<M>) => Effect.Effect<void, StartError | E>
}

/** Any version of one of the machines. */
type Version<M extends Machines> = Any & { readonly key: Each<M>["key"] }

type Versions<M extends Machines> = Version<M> | ReadonlyArray<Version<M>>

/**
 * A condition that is checked on every node after every command of this machine. The test fails if it returns `false` or throws.
 *
 * @example
 * ```ts
 * import { StateMachine } from "@effect-raft/core"
 * import { RaftTest } from "@effect-raft/testing"
 * import { Schema } from "effect"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const neverNegative = RaftTest.invariant(Counter, (total) => total >= 0)
 * const cluster = RaftTest.make(Counter, { invariants: [neverNegative] })
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const invariant = <M extends Any>(
  machine: M,
  holds: (state: StateOf<M>) => boolean | void
): Invariant => ({
  machine,
  holds
})

/**
 * Starts a cluster with one machine or a list of them, which runs until the scope closes. It needs the `TestClock`, which `it.effect` provides. The current call
 * dies, with the seed and the last events, if a safety property or an invariant is violated, if two nodes differ, or if
 * a handler of a machine in memory reads a clock, takes a random number, mutates the state or returns one that its Schema refuses. When the scope
 * closes, the states of all nodes are compared.
 *
 * @example
 * ```ts
 * import { StateMachine } from "@effect-raft/core"
 * import { RaftTest } from "@effect-raft/testing"
 * import { assert, it } from "@effect/vitest"
 * import { Effect, Schema } from "effect"
 *
 * class Counter extends StateMachine.Service<Counter>()("Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
 * }) {}
 *
 * it.effect("the majority continues without its leader", () =>
 *   Effect.gen(function* () {
 *     const cluster = yield* RaftTest.make(Counter)
 *     yield* cluster.isolate(yield* cluster.awaitLeader())
 *     yield* cluster.client(Counter).Add({ by: 1 })
 *     assert.strictEqual(yield* cluster.client(Counter).state(), 1)
 *   })
 * )
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = <const M extends Machines, A = never, E = never, R = never>(
  machines: M,
  options: Options<NoInfer<M>, A, E, R> = {}
): Effect.Effect<Cluster<M, A, E>, StartError | E, Scope.Scope | Exclude<R, Services<M>>> =>
  Effect.gen(function* () {
    const { invariants, startWith = machines } = options
    const deployed = new Map<string, Machines>()
    const settings = {
      ...(yield* Control.toSettings(options, yield* RaftOptions.toConfig(options.config))),
      app: options.app as TestCluster.Options["app"],
      checks: { invariants, mustNotThrow: false }
    }
    const cluster = yield* TestCluster.make(
      machines as never,
      settings,
      (nodeId) => deployed.get(nodeId) ?? startWith
    )
    const awaitApps = cluster.awaitApps as Effect.Effect<void, E>
    yield* awaitApps
    const known = (nodeId: string) => Control.known(cluster, nodeId)

    const awaitMigrations = Effect.fnUntraced(function* (nodeId: string) {
      const { migrationGate: gate, stopped } = cluster.local(nodeId).running
      const hasEnded = () => gate.pending === undefined || gate.isAdding() || stopped() !== undefined
      // A node that cannot reach a leader keeps waiting, while the test goes on.
      yield* Effect.result(cluster.until("the migrations are applied", hasEnded))
      const reason = stopped()
      if (reason?._tag === "MigrationFailed" || reason?._tag === "MigrationChanged")
        return yield* Effect.andThen(cluster.stop(nodeId), Effect.fail(reason))
    })

    const made: Cluster<M, A, E> = {
      ...Control.make<E>(cluster),
      client: (machine) => cluster.of(machine).client,
      at: (machine, nodeId) => cluster.of(machine).at(known(nodeId)),
      remote: (version, nodeId) => cluster.of(version).remote(version, known(nodeId)),
      node: (nodeId) => cluster.raftNode(known(nodeId)),
      machineNode: (machine, nodeId) => cluster.of(machine).machineNode(known(nodeId)),
      stateOf: (machine, nodeId) => cluster.of(machine).stateOf(known(nodeId)),
      app: (nodeId) => Control.appOf(cluster, nodeId),
      deploy: (nodeId, versions) =>
        Effect.suspend(() => {
          deployed.set(known(nodeId), versions)
          return cluster
            .restart(nodeId)
            .pipe(Effect.andThen(awaitMigrations(nodeId)), Effect.andThen(awaitApps))
        })
    }
    return made
  })

/**
 * The settings of {@link makeService}; all have a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface ServiceOptions extends Control.ClusterOptions {
  /** The `config` of every node. */
  readonly config?: Raft.Config | undefined
}

/**
 * A running cluster of a service on `Raft`. Virtual time passes only while a node stops or builds its service, and in
 * `awaitLeader`, `until`, `drive` and `advance`. A node id that the cluster does not have is a defect.
 *
 * @category models
 * @since 0.1.0
 */
export interface ServiceCluster<A, E = never> extends Control.ClusterControl<E> {
  /** The `Raft` of a node's latest start. Its calls do not advance the time: pass them to `drive`. */
  readonly node: (nodeId: string) => Raft.Raft["Service"]
  /**
   * Runs an effect with the services of a node, like a client's request that reaches it. No partition affects it. It fails with
   * `ShuttingDown` if the node is down, and with `OutcomeUnknown` if the node stops or is killed meanwhile. It does not advance the
   * time: pass it to `drive`, or fork it.
   */
  readonly call: <X, E2, R>(
    nodeId: string,
    effect: Effect.Effect<X, E2, R>
  ) => Effect.Effect<X, E2 | RaftError, Exclude<R, A | Raft.Raft>>
}

/**
 * Starts a cluster in which each node runs `Raft` with your service on top, until the scope closes. It needs the `TestClock`, which
 * `it.effect` provides. The service is the cluster's `app`: it is built anew at each start of a node, and ends with the node. Its
 * requirements other than `Raft` come from the caller, and all nodes share them. To read `applyCh` in the test itself, pass `Layer.empty`.
 *
 * The safety properties of Raft are checked as in {@link make}. The test kit cannot see your service's state, so check its answers,
 * for example with `Linearizability`.
 *
 * @example
 * ```ts
 * import { RaftTest } from "@effect-raft/testing"
 * import { assert, it } from "@effect/vitest"
 * import { Effect, Layer, Queue } from "effect"
 *
 * it.effect("the leader delivers its own first entry, and then a command", () =>
 *   Effect.gen(function* () {
 *     const cluster = yield* RaftTest.makeService(Layer.empty)
 *     const raft = cluster.node(yield* cluster.awaitLeader())
 *     yield* cluster.drive(raft.start(Uint8Array.of(1)))
 *     assert.strictEqual((yield* cluster.drive(Queue.take(raft.applyCh)))._tag, "Internal")
 *     assert.strictEqual((yield* cluster.drive(Queue.take(raft.applyCh)))._tag, "Command")
 *   })
 * )
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const makeService = <A, E, R>(
  service: Layer.Layer<A, E, R>,
  options: ServiceOptions = {}
): Effect.Effect<ServiceCluster<A, E>, StartError | E, Scope.Scope | Exclude<R, Raft.Raft>> =>
  Effect.gen(function* () {
    const config = yield* NodeOptions.toConfig(options.config, NodeOptions.configNames)
    const app = service as TestCluster.Options["app"]
    const cluster = yield* ServiceNodes.make({ ...(yield* Control.toSettings(options, config)), app })
    yield* cluster.awaitApps as Effect.Effect<void, E>
    const made: ServiceCluster<A, E> = {
      ...Control.make<E>(cluster),
      node: (nodeId) => cluster.local(Control.known(cluster, nodeId)),
      call: (nodeId, effect) => ServiceNodes.call(cluster, Control.known(cluster, nodeId), effect)
    }
    return made
  })
