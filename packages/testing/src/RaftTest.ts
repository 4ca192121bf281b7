/**
 * Tests state machines, and the application around them, in a whole cluster in memory: real nodes, a simulated network and disks, and virtual time.
 *
 * {@link make} starts a cluster for a particular situation, such as a partition. {@link simulate} runs the machines under
 * random faults. Both check the safety properties of the Raft paper (figure 3) at each step of each node.
 *
 * @since 0.1.0
 */
import { InvalidOptions, type RaftConfig } from "@effect-raft/core/RaftConfig"
import type { MachineNode, RaftNode, StartError } from "@effect-raft/core/RaftNode"
import type { Any, CommandOf, Each, Machines, Services, StateOf } from "@effect-raft/core/StateMachine"
import { RaftOptions, ResolvedConfig } from "@effect-raft/core/unstable"
import type * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { Fate, FaultyDisk, LinkSettings } from "./Faults.ts"
import * as TestCluster from "./internal/cluster/TestCluster.ts"
import type { NotReached } from "./internal/cluster/Nodes.ts"
import type { Invariant } from "./internal/invariants/MachineChecks.ts"
import * as LinkFaults from "./internal/network/LinkFaults.ts"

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
export interface Options<M extends Machines, A = never, E = never, R = never> {
  /** The number of members, with the ids n1, n2, … Default: 3. */
  readonly size?: number | undefined
  /** The number of further nodes, which wait to be added at the address `memory:<id>`. Default: 0. */
  readonly spares?: number | undefined
  /** The source of all randomness: the same seed gives the same run. Default: "1". */
  readonly seed?: string | undefined
  /** The `config` of every node. */
  readonly config?: RaftConfig | undefined
  /**
   * Makes the cluster's own timeouts this many times longer, for a test that advances hours or days. Every heartbeat costs CPU time, and
   * an hour has 36,000 of them; with 100 it has 360. It multiplies `heartbeatInterval`, `electionTimeout`, `requestTimeout`,
   * `sessionTimeout` and the default of `within`, but not the timers of your machines. A whole number up to 100,000. Default: 1.
   */
  readonly timeoutScale?: number | undefined
  /** The initial settings of all links. Default: `Faults.reliable`. */
  readonly network?: LinkSettings | undefined
  /** The disks of the nodes. Default: `Faults.makeMemoryDisk()`. */
  readonly disk?: FaultyDisk | undefined
  /** Whether to record a trace, which costs time and memory in a long run. Default: true. */
  readonly trace?: boolean | undefined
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
export interface Cluster<M extends Machines, A = never, E = never> {
  readonly nodeIds: ReadonlyArray<string>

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
  ) => MachineNode<StateOf<One>, CommandOf<One>>
  /** The state that a running node has now, which may be stale. */
  readonly stateOf: <One extends Each<M>>(machine: One, nodeId: string) => StateOf<One>
  /** The services of `app` in a running node, and those that it was built with, for `Effect.provide`. Use them with `drive`. */
  readonly app: (nodeId: string) => Context.Context<A | Services<M>>

  /** Starts a stopped node with the contents of its disk. If a majority runs, it waits until `app` is built, and fails with its error. */
  readonly start: (nodeId: string) => Effect.Effect<void, StartError | E>
  /** Stops a node gracefully: `app` closes first, and then a leader transfers its leadership. */
  readonly stop: (nodeId: string) => Effect.Effect<void>
  /** `stop`, and then `start`. */
  readonly restart: (nodeId: string) => Effect.Effect<void, StartError | E>
  /**
   * Restarts a node with other versions or releases of the machines, or only some of them, as in a rolling upgrade or a rollback.
   * It waits up to 10 seconds for the migrations of a SQL machine, and fails with `MigrationFailed` or `MigrationChanged`.
   */
  readonly deploy: (nodeId: string, machines: Versions<M>) => Effect.Effect<void, StartError | E>
  /**
   * A power failure: writes that were not fsynced are lost, unless `fate` is "Kept". The timers of `app` stop. Its finalizers
   * run when the node is dead, and nothing waits for them.
   */
  readonly kill: (nodeId: string, fate?: Fate) => Effect.Effect<void>
  /** Like `kill`, and the disk is empty at the next `start`. */
  readonly wipe: (nodeId: string) => Effect.Effect<void>

  /** Only nodes of the same group reach each other; those in no group form another one. Replaces an earlier partition. */
  readonly partition: (...groups: ReadonlyArray<ReadonlyArray<string>>) => Effect.Effect<void>
  /** Cuts a node off from all others. */
  readonly isolate: (nodeId: string) => Effect.Effect<void>
  /** Drops the messages of one direction, including those in transit. */
  readonly cut: (link: { readonly from: string; readonly to: string }) => Effect.Effect<void>
  /** Undoes every `partition`, `isolate` and `cut`. */
  readonly heal: Effect.Effect<void>
  /** Replaces the settings of one direction, or of all links. */
  readonly setLinks: (
    settings: LinkSettings,
    link?: { readonly from: string; readonly to: string }
  ) => Effect.Effect<void>
  /** The faults of a node's disk. */
  readonly disk: (nodeId: string) => {
    /** Writes do not return until `repair`. */
    readonly hang: Effect.Effect<void>
    /** Each write takes this long. */
    readonly setWriteLatency: (latency: Duration.Input) => Effect.Effect<void>
    /** The next write fails, which stops the node. */
    readonly failNextWrite: Effect.Effect<void>
    /** Removes these faults. */
    readonly repair: Effect.Effect<void>
  }

  /** Waits for a leader that a majority follows, and returns its id. `among` restricts the candidates. */
  readonly awaitLeader: (
    options?: Within & { readonly among?: ReadonlyArray<string> }
  ) => Effect.Effect<string, NotReached>
  /** Advances the time until `holds` returns true. `what` describes the condition in the error. */
  readonly until: (what: string, holds: () => boolean, options?: Within) => Effect.Effect<void, NotReached>
  /** Runs an effect, and advances the time until it completes. */
  readonly drive: <A, E, R>(
    effect: Effect.Effect<A, E, R>,
    options?: Within
  ) => Effect.Effect<A, E | NotReached, R>
  readonly advance: (duration: Duration.Input) => Effect.Effect<void>

  /** What has happened so far, as one line of text for each event. */
  readonly trace: () => ReadonlyArray<string>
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

interface Within {
  /** The call fails with `NotReached` after this much virtual time. Default: 10 seconds, times `timeoutScale`. */
  readonly within?: Duration.Input
}

const scaleTimeouts = Effect.fnUntraced(function* (config: RaftOptions.Options["config"], scale: number) {
  if (scale === 1) return config
  if (!Number.isInteger(scale) || scale < 1 || scale > 100_000)
    return yield* new InvalidOptions({
      option: "timeoutScale",
      detail: `expected a whole number from 1 to 100,000, got ${scale}`
    })
  const defaults = new ResolvedConfig({})
  return {
    ...config,
    heartbeatIntervalMillis: scale * (config?.heartbeatIntervalMillis ?? defaults.heartbeatIntervalMillis),
    electionTimeoutMillis: scale * (config?.electionTimeoutMillis ?? defaults.electionTimeoutMillis),
    requestTimeoutMillis: scale * (config?.requestTimeoutMillis ?? defaults.requestTimeoutMillis),
    sessionTimeoutMillis: scale * (config?.sessionTimeoutMillis ?? defaults.sessionTimeoutMillis)
  }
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
    const { disk, invariants, seed = "1", size = 3, spares = 0, startWith = machines, trace = true } = options
    const deployed = new Map<string, Machines>()
    const { timeoutScale = 1 } = options
    const config = yield* scaleTimeouts(yield* RaftOptions.toConfig(options.config), timeoutScale)
    const settings = {
      app: options.app as TestCluster.Options["app"],
      checks: { invariants, mustNotThrow: false },
      size,
      spares,
      seed,
      trace,
      config,
      timeoutScale,
      network: LinkFaults.resolve(options.network ?? {})
    }
    const cluster = yield* TestCluster.make(
      machines as never,
      disk === undefined ? settings : { ...settings, disk },
      (nodeId) => deployed.get(nodeId) ?? startWith
    )
    const { network, nodeIds } = cluster
    const awaitApps = cluster.awaitApps as Effect.Effect<void, E>
    yield* awaitApps

    /** A fault for a misspelled id would do nothing, and the test would pass. */
    const known = (nodeId: string): string => {
      if (nodeIds.includes(nodeId)) return nodeId
      throw new Error(`invalid node id "${nodeId}": expected one of ${nodeIds.join(", ")}`)
    }
    const linkOf = ({ from, to }: { readonly from: string; readonly to: string }) => ({
      from: known(from),
      to: known(to)
    })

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
      nodeIds,
      client: (machine) => cluster.of(machine).client,
      at: (machine, nodeId) => cluster.of(machine).at(known(nodeId)),
      remote: (version, nodeId) => cluster.of(version).remote(version, known(nodeId)),
      node: (nodeId) => cluster.raftNode(known(nodeId)),
      machineNode: (machine, nodeId) => cluster.of(machine).machineNode(known(nodeId)),
      stateOf: (machine, nodeId) => cluster.of(machine).stateOf(known(nodeId)),
      app: (nodeId) => {
        const built = cluster.app(known(nodeId))
        if (built?._tag === "Success") return built.value as Context.Context<A | Services<M>>
        throw new Error(`${nodeId} has no app: it is stopped, its app is still being built, or there is none`)
      },
      start: (nodeId) => Effect.andThen(cluster.start(known(nodeId)), awaitApps),
      stop: (nodeId) => cluster.stop(known(nodeId)),
      restart: (nodeId) => Effect.andThen(cluster.restart(known(nodeId)), awaitApps),
      deploy: (nodeId, versions) =>
        Effect.suspend(() => {
          deployed.set(known(nodeId), versions)
          return cluster
            .restart(nodeId)
            .pipe(Effect.andThen(awaitMigrations(nodeId)), Effect.andThen(awaitApps))
        }),
      kill: (nodeId, fate) => cluster.kill(known(nodeId), fate),
      wipe: (nodeId) => cluster.wipe(known(nodeId)),
      partition: (...groups) => Effect.sync(() => network.partition(groups.map((group) => group.map(known)))),
      isolate: (nodeId) => Effect.sync(() => network.isolate(known(nodeId))),
      cut: (link) => Effect.sync(() => network.cut(linkOf(link))),
      heal: Effect.sync(() => network.heal()),
      setLinks: (changed, link) =>
        Effect.sync(() =>
          link === undefined
            ? network.configure(LinkFaults.resolve(changed))
            : network.configureLink(linkOf(link), LinkFaults.resolve(changed))
        ),
      disk: (nodeId) => {
        const owner = cluster.ownerOf(known(nodeId))
        return {
          hang: cluster.disk.hang(owner),
          setWriteLatency: (latency) => cluster.disk.setWriteLatency(owner, latency),
          failNextWrite: cluster.disk.failNextWrite(owner),
          repair: cluster.disk.repair(owner)
        }
      },
      awaitLeader: cluster.awaitLeader,
      until: cluster.until,
      drive: cluster.drive,
      advance: cluster.advance,
      trace: cluster.trace
    }
    return made
  })
