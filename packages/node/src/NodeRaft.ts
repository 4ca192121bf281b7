/**
 * Runs replicated state machines on Node.js: their logs in files, their peers and remote clients over TCP, and the admin
 * API over HTTP.
 *
 * @since 0.1.0
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import {
  type ClientOptions as MachineClientOptions,
  InvalidOptions,
  type RaftConfig
} from "@effect-raft/core/RaftConfig"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as RaftNode from "@effect-raft/core/RaftNode"
import type { RaftStorage } from "@effect-raft/core/RaftStorage"
import { RaftTransport, type TransportError } from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Drains, MemoryTransport } from "@effect-raft/core/unstable"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import type { CredentialsInvalid } from "@effect-raft/transport-tcp/Tls"
import type * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import type * as NodeHttp from "./NodeHttp.ts"
import * as ClientMemory from "./internal/ClientMemory.ts"
import * as Dev from "./internal/Dev.ts"
import * as Launch from "./internal/Launch.ts"
import * as MembershipLog from "./internal/MembershipLog.ts"
import * as OptionTypes from "./internal/Options.ts"
import { IsStarting } from "./internal/Starting.ts"
import * as V8Heap from "./internal/V8Heap.ts"
import * as HttpSettings from "./internal/http/Settings.ts"

/**
 * A node: its place in the cluster, its files and its ports.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options<Http extends string | NodeHttp.Options = string | NodeHttp.Options>
  extends RaftNode.Options, NodeHttp.Security {
  /** The directory of the node's log and snapshots. Created if it does not exist. */
  readonly directory: string
  /** The address at which the node listens for its peers. Default: the address of this node in `members`, or `address`. */
  readonly listen?: string | undefined
  /**
   * The address at which it listens for remote clients, or an object with that address, the advertised one, and limits.
   * Each limit for the memory of all clients is at most a sixteenth of the process's memory by default. Default: none.
   */
  readonly clients?: string | Omit<TcpClientServer.Options, keyof NodeHttp.Security> | undefined
  /** Wraps the transport between the nodes, for example to count or to drop messages. */
  readonly mapTransport?: ((transport: RaftTransport["Service"]) => RaftTransport["Service"]) | undefined
  /**
   * The address at which the node serves the admin API (`Admin.api`: status, probes, metrics, membership, leadership
   * transfer, backup), or an object with more options. With `tls` it uses HTTPS. Default: none.
   */
  readonly http?: Http | undefined
}

const mebibyte = 1024 * 1024

/** Node runs TypeScript without checking its types, and a typo would silently leave the default. */
const schemas = OptionTypes.node satisfies Record<keyof Options, unknown>

const refuse = (option: string, detail: string) =>
  Layer.effectContext<unknown, InvalidOptions, never>(Effect.fail(new InvalidOptions({ option, detail })))

/**
 * Runs a node of the cluster, with one state machine or a list of them (see `StateMachine.layer`). With `http`, it also provides the server to layers that add routes, such as
 * `Dashboard.layer` and `NodeHttp.layerApi`.
 *
 * @example
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }
 * const node = NodeRaft.layer(Counter, { nodeId: "n1", members, directory: "data/n1", http: "127.0.0.1:7101" })
 * NodeRuntime.runMain(NodeRaft.launch(node))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = <const M extends StateMachine.Machines, Http extends string | NodeHttp.Options = never>(
  machines: M,
  all: Options<Http>
): Layer.Layer<
  StateMachine.Services<M> | ([Http] extends [never] ? never : NodeHttp.NodeHttp),
  RaftNode.StartError
> => {
  const unknown = Object.keys(all).find((name) => !(name in schemas))
  if (unknown !== undefined)
    return refuse(unknown, `unknown option; expected one of: ${Object.keys(schemas).join(", ")}`)
  // Without `http`, the type `Http` is `never`.
  return Layer.unwrap(Effect.map(OptionTypes.validate(schemas, all), () => assemble(machines, all))) as never
}

/**
 * {@link layer} with options from Effect's `Config`, which reads environment variables by default. Takes one `Config` of all
 * options, or an object with a `Config` for each; write a constant as `Config.succeed(value)`.
 *
 * Fails with `ConfigError` if a value is missing or malformed, and otherwise like {@link layer}.
 *
 * @example
 * ```ts
 * import { Config, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", { state: Schema.Int, initial: 0 }) {}
 *
 * // NODE_ID=n1 MEMBERS=n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003
 * const node = NodeRaft.layerConfig(Counter, {
 *   nodeId: Config.String("NODE_ID"),
 *   members: Config.Record(Schema.String, Schema.String, "MEMBERS"),
 *   directory: Config.succeed("data")
 * })
 * NodeRuntime.runMain(NodeRaft.launch(node))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layerConfig: {
  <const M extends StateMachine.Machines>(
    machines: M,
    options: Config.Wrap<Options & { readonly http: string | NodeHttp.Options }>
  ): Layer.Layer<StateMachine.Services<M> | NodeHttp.NodeHttp, RaftNode.StartError | Config.ConfigError>
  <const M extends StateMachine.Machines>(
    machines: M,
    options: Config.Wrap<Options>
  ): Layer.Layer<StateMachine.Services<M>, RaftNode.StartError | Config.ConfigError>
} = (machines: StateMachine.Machines, options: unknown) =>
  // `layer` validates what was read.
  Layer.unwrap(Effect.map(OptionTypes.readConfig(options), (all) => layer(machines, all as Options)))

/**
 * The options of {@link layerDev}. `directory` is ".effect-raft-dev" by default, and `http` is "127.0.0.1:7101", where the
 * `effect-raft` command looks for a node. Addresses must be on loopback.
 *
 * @category options
 * @since 0.1.0
 */
export interface DevOptions extends Partial<Pick<Options, (typeof devOptionNames)[number]>> {}

const devOptionNames = ["directory", "http", "clients", "config"] as const

/**
 * Runs a single node for development, with HTTP, under `node --watch`. **It discards data, so never use it in production.**
 *
 * After an edit that {@link layer} would refuse, such as a changed Schema or handler, or a machine or version that is gone,
 * it moves its data aside, logs why, and starts empty. The last three copies stay in `directory`. A new version with
 * `previous` keeps the data, and so does every edit of a SQL machine but that of an applied migration.
 * It waits up to 3 seconds for a previous process to release the directory and the ports.
 *
 * Fails with `InvalidOptions` if `directory` belongs to a real cluster or has other files, and otherwise like {@link layer}.
 *
 * @example
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layerDev(Counter)))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layerDev = <const M extends StateMachine.Machines>(
  machines: M,
  options: DevOptions = {}
): Layer.Layer<StateMachine.Services<M> | NodeHttp.NodeHttp, RaftNode.StartError> => {
  const unknown = Object.keys(options).find((name) => !devOptionNames.some((known) => known === name))
  if (unknown !== undefined)
    return refuse(unknown, `unknown option; expected one of: ${devOptionNames.join(", ")}`)
  const { directory = Dev.defaultDirectory, http = "127.0.0.1:7101" } = options
  const all = { ...options, directory, http, ...Dev.identity }
  // No other node can reach the transport in memory, so this node never becomes part of a real cluster.
  const layerIn = (store: string) => assemble(machines, { ...all, directory: store }, MemoryTransport.layer)
  return Layer.effectContext(
    OptionTypes.validate(schemas, all).pipe(
      Effect.andThen(Dev.start(directory, layerIn)),
      Effect.tapError(Launch.dropStackOfMistake)
    )
  ) as never
}

/**
 * Moves the data of a stopped {@link layerDev} aside, and returns the directory and the ids with which a backup can be restored
 * in its place. `effect-raft restore --dev` calls it. Fails while the node runs, and for the directory of a real node.
 *
 * @category functions
 * @since 0.1.0
 */
export const clearDev: (directory?: string) => Effect.Effect<
  {
    readonly directory: string
    readonly nodeId: string
    readonly members: Readonly<Record<string, string>>
    /** Where the previous data is now, if there was any. */
    readonly movedTo: string | undefined
  },
  RaftNode.StartError
> = Dev.clear

/**
 * V8's heap, which gives machines in memory their quota. {@link layer} includes it; provide it to a node that you assemble
 * from its ports.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerHeap: Layer.Layer<RaftNode.Heap> = V8Heap.layer

const assemble = (
  machines: StateMachine.Machines,
  { clients, directory, http, insecure, listen, mapTransport, tls, ...options }: Options,
  peers?: Layer.Layer<RaftTransport>
): Layer.Layer<RaftNode.RaftNode, RaftNode.StartError> => {
  const address = listen ?? options.address ?? options.members?.[options.nodeId]
  if (address === undefined)
    return refuse("nodeId", `${options.nodeId} has no address: add it to the members, or set listen`)
  const config: RaftConfig =
    options.config?.maxUncommittedBytes === undefined
      ? { ...options.config, maxUncommittedBytes: ClientMemory.atMost(64 * mebibyte) }
      : options.config
  const nodeWith = (
    attributes: RaftNode.Options["attributes"]
  ): Layer.Layer<RaftNode.RaftNode, RaftNode.StartError> =>
    Layer.provide(
      StateMachine.layer(machines, { ...options, config, attributes }),
      layerServices(
        { clients, directory, insecure, tls },
        peers ?? layerPeers({ insecure, listen: address, mapTransport, tls })
      )
    )
  if (http === undefined) return nodeWith(options.attributes)
  return Layer.unwrap(
    Effect.gen(function* () {
      const settings = yield* HttpSettings.resolve({ ...withListen(http), insecure, tls })
      const serve = yield* Effect.promise(() => import("./internal/http/Serve.ts"))
      // The server starts when the node has read its log, so a port that the system picks is not known in time.
      const { port } = settings.listen
      const node = nodeWith({ ...options.attributes, ...(port !== 0 && { http: settings.urlAt(port) }) })
      const server = Layer.unwrap(RaftNode.RaftNode.useSync((running) => serve.layer(settings, running)))
      return Layer.provideMerge(server, node)
    })
  )
}

const withListen = <A extends { readonly listen: string }>(option: string | A) =>
  typeof option === "string" ? { listen: option } : option

const layerPeers = ({
  mapTransport = (transport) => transport,
  ...tcp
}: Pick<Options, "insecure" | "mapTransport" | "tls"> & { readonly listen: string }) =>
  Layer.effect(
    RaftTransport,
    Effect.map(TcpTransport.make(tcp), ({ transport }) => mapTransport(transport))
  )

/** The files and ports of a node. */
const layerServices = (
  { clients, directory, insecure, tls }: Pick<Options, "clients" | "directory" | "insecure" | "tls">,
  peers: Layer.Layer<RaftTransport, InvalidOptions | TransportError>
): Layer.Layer<RaftStorage | RaftTransport, InvalidOptions | TransportError> => {
  const node = Layer.mergeAll(peers, FileStorage.layer({ directory }), layerHeap)
  if (clients === undefined) return node
  const limits = {
    maxTotalUnsentBytes: ClientMemory.atMost(256 * mebibyte),
    maxUnfinishedBytes: ClientMemory.atMost(64 * mebibyte)
  }
  // A spread of two size types is too complex for the compiler.
  const server = TcpClientServer.layer(Object.assign(limits, withListen(clients), { insecure, tls }))
  return Layer.provideMerge(server, node)
}

/**
 * The nodes that a client uses, and how it connects to them.
 *
 * @category options
 * @since 0.1.0
 */
export interface ClientOptions extends MachineClientOptions, NodeHttp.Security {
  /** The user to log in as, for a store with authentication. Without `tls`, the password is sent in plain text. */
  readonly user?: { readonly name: string; readonly password: string | Redacted.Redacted } | undefined
}

type Security = Pick<ClientOptions, "insecure" | "tls" | "user">

interface Connectable<Self, Own> {
  readonly layerClient: (options: Own) => Layer.Layer<Self, InvalidOptions, RaftClientTransport>
}

/**
 * Connects to a cluster from a process that is not a node. Takes the class of a state machine or a list of them with {@link ClientOptions},
 * or that of a `Groups.Service` with its options. `endpoints` are the nodes' addresses for `clients`.
 *
 * @example
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const program = Effect.gen(function* () {
 *   const counter = yield* Counter
 *   yield* counter.Increment()
 * })
 *
 * // The addresses that the nodes have as their option `clients`.
 * const client = NodeRaft.layerClient(Counter, { endpoints: ["127.0.0.1:7201", "127.0.0.1:7202"] })
 * NodeRuntime.runMain(Effect.provide(program, client))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layerClient: {
  <const M extends ReadonlyArray<StateMachine.Any>>(
    machines: M,
    options: ClientOptions
  ): Layer.Layer<M[number]["Identifier"], InvalidOptions | CredentialsInvalid>
  <Self, Own>(
    machine: Connectable<Self, Own>,
    options: NoInfer<Own> & Security
  ): Layer.Layer<Self, InvalidOptions | CredentialsInvalid>
} = (
  target: ReadonlyArray<StateMachine.Any> | Connectable<unknown, MachineClientOptions>,
  { insecure = false, tls, user, ...options }: ClientOptions
) =>
  Layer.provide(
    Predicate.hasProperty(target, "layerClient")
      ? target.layerClient(options)
      : StateMachine.layerClient(target, options),
    Layer.unwrap(
      Effect.map(
        OptionTypes.validateClient({ insecure, tls, user }),
        (): Layer.Layer<RaftClientTransport, InvalidOptions | CredentialsInvalid> => {
          const authorization = user && toAuthorization(user)
          return tls === undefined
            ? TcpClientTransport.layer({ insecure, authorization })
            : TcpClientTransport.layerTls({ tls, authorization })
        }
      )
    )
  )

const toAuthorization = ({ name, password }: NonNullable<ClientOptions["user"]>): Redacted.Redacted => {
  const text = typeof password === "string" ? password : Redacted.value(password)
  return Redacted.make(`Basic ${Buffer.from(`${name}:${text}`).toString("base64")}`)
}

/**
 * Runs `app`, which contains a node, like `Layer.launch`, and logs when the node becomes the leader. It logs as the node does:
 * a `Logger` or a minimum level that `app` provides to the node applies to these lines too.
 *
 * When it is interrupted, jobs and web servers drain, and then a leader transfers its leadership,
 * while its clients are still connected; under
 * `NodeRuntime.runMain`, SIGTERM and SIGINT then exit with code 0. It fails when the node has stopped because of a failure,
 * for example of its disk or of any state machine, also during that shutdown, so that the process exits and can be restarted.
 *
 * @example
 * ```ts
 * import { Effect, Layer, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const CountStarts = Layer.effectDiscard(Counter.use((counter) => Effect.orDie(counter.Increment())))
 *
 * // With provideMerge, the node stays visible to launch.
 * NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(CountStarts, NodeRaft.layerDev(Counter))))
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const launch = <A, E, R>(
  // No value has the second type. The compiler prints it if the layer hides its node.
  app:
    | Layer.Layer<A | RaftNode.RaftNode, E, R>
    | { readonly "launch needs RaftNode: use Layer.provideMerge for the node, not Layer.provide": never }
): Effect.Effect<never, E | RaftError, R> =>
  Effect.suspend(() => {
    const drains = new Set<Effect.Effect<void>>()
    let running: RaftNode.RaftNode["Service"] | undefined
    return Effect.gen(function* () {
      const node = yield* RaftNode.RaftNode
      running = node
      // `node.failure` reports a failure.
      yield* Effect.forkChild(Effect.ignore(Launch.logLeadership(node.statusChanges)))
      yield* Effect.forkChild(Effect.ignore(MembershipLog.run(node.status)))
      return yield* Effect.onInterrupt(node.failure, () =>
        Effect.andThen(
          Effect.all([node.drainJobs, ...drains], { concurrency: "unbounded" }),
          Launch.handOver(node.transferLeadership(), node.config.electionTimeout)
        )
      )
    }).pipe(
      // `Layer.provide` hides a Logger from all but the layers that it was given to, so it is taken from the node.
      (supervise) => RaftNode.RaftNode.use((node) => Effect.provideContext(supervise, node["~logging"])),
      Effect.provide(app as Layer.Layer<A | RaftNode.RaftNode, E, R>),
      Effect.tapError(Launch.dropStackOfMistake),
      Effect.provideService(Drains, drains),
      Effect.provideService(IsStarting, () => running === undefined),
      Effect.onExit((exit) => (Exit.hasInterrupts(exit) ? Launch.afterStop(running) : Effect.void))
    )
  })
