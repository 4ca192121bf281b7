/**
 * Runs Effect's entities, singletons, cron jobs and durable workflows on Node.js, without a database. One layer gives a
 * process its node, its storage and the workflow engine.
 *
 * @since 0.1.0
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import type { CredentialsInvalid } from "@effect-raft/transport-tcp/Tls"
import * as NodeClusterSocket from "@effect/platform-node/NodeClusterSocket"
import type { MessageStorage } from "effect/cluster/MessageStorage"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import type { Sharding } from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import type { ConfigError } from "effect/Config"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "./ClusterMachine.ts"
import { toDuration } from "./internal/Options.ts"
import * as DeadRunners from "./internal/runner/DeadRunners.ts"
import * as RaftClusterStorage from "./RaftClusterStorage.ts"
import * as RaftWorkflowsHttp from "./RaftWorkflowsHttp.ts"

/**
 * What a process does in Effect's cluster.
 *
 * @category options
 * @since 0.1.0
 */
export interface RunnerOptions extends RaftClusterStorage.Options {
  /**
   * The address at which the other runners reach this one, such as "10.0.0.1:7301". Each process needs its own. These
   * connections are Effect's: they are neither encrypted nor authenticated. With `false`, the process only sends requests.
   */
  readonly runner: string | false
  /**
   * Effect's other settings, such as `shardLockExpiration` and `runnerListenAddress`. `entityTerminationTimeout`, the time
   * that running steps and requests get when their runner stops or their shard moves, is 2 seconds by default.
   */
  readonly sharding?: Partial<Omit<ShardingConfig.ShardingConfig["Service"], "runnerAddress">> | undefined
}

/**
 * A process that is a node.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options<Http extends string | NodeHttp.Options = string | NodeHttp.Options>
  extends NodeRaft.Options<Http>, RunnerOptions {
  /**
   * Whether the node keeps a connection to each runner, and releases a runner's shards at once when that breaks and the
   * port refuses the next one. A firewall or proxy that rejects connections looks the same, and then work runs twice until
   * the runner's next lock renewal. Default: false, so a dead runner's work waits for `shardLockExpiration`.
   */
  readonly fastFailover?: boolean | undefined
}

/**
 * A process that is not a node.
 *
 * @category options
 * @since 0.1.0
 */
export interface ClientOptions extends NodeRaft.ClientOptions, RunnerOptions {}

/**
 * What entities, singletons and workflows need, and the state machine for `RaftPersistedQueue` and the other stores.
 *
 * @category models
 * @since 0.1.0
 */
export type Services = Sharding | WorkflowEngine | MessageStorage | ClusterMachine

/**
 * Why a process cannot start: an option, a port, a file, or one of Effect's settings in the environment.
 *
 * @category errors
 * @since 0.1.0
 */
export type StartError = RaftNode.StartError | ConfigError

/**
 * A process that is a node of the {@link ClusterMachine} and a runner. Three or five of them make a cluster.
 *
 * @example
 * ```ts
 * import { Console, Layer } from "effect"
 * import { Singleton } from "effect/cluster"
 * import { ClusterMachine, RaftCluster } from "@effect-raft/cluster"
 * import { NodeRaft } from "@effect-raft/node"
 * import { NodeRuntime } from "@effect/platform-node"
 *
 * const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }
 * const cluster = RaftCluster.layer({ nodeId: "n1", members, directory: "data/n1", runner: "127.0.0.1:7301" })
 * const app = Singleton.make("greeter", Console.log("hello"))
 * NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(app, cluster)))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = <Http extends string | NodeHttp.Options = never>({
  fastFailover = false,
  keepFinished,
  maxBytes,
  runner,
  sharding,
  ...node
}: Options<Http>): Layer.Layer<
  | Services
  | RaftNode.Of<ClusterMachine>
  | RaftNode.RaftNode
  | ([Http] extends [never] ? never : NodeHttp.NodeHttp),
  StartError
> =>
  Layer.provideMerge(
    Layer.mergeAll(
      layerRunner({ keepFinished, maxBytes, runner, sharding }),
      fastFailover ? DeadRunners.layer : Layer.empty,
      // With `http`, the node provides the server.
      node.http === undefined
        ? Layer.empty
        : (RaftWorkflowsHttp.layer as Layer.Layer<never, never, ClusterMachine>)
    ),
    Layer.catchTag(NodeRaft.layer(ClusterMachine, node), "InvalidOptions", withAllOptions)
  )

/**
 * A process that uses the nodes at `endpoints`: a further runner, or one that only sends requests and starts workflows.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerClient = ({
  keepFinished,
  maxBytes,
  runner,
  sharding,
  ...client
}: ClientOptions): Layer.Layer<Services, StartError | CredentialsInvalid> =>
  Layer.provideMerge(
    layerRunner({ keepFinished, maxBytes, runner, sharding }),
    NodeRaft.layerClient(ClusterMachine, client)
  )

const shardingDefaults = {
  // The storage answers when the runners have changed, so asking again at once costs nothing.
  refreshAssignmentsInterval: "10 millis",
  // Supervisors kill a process that takes Effect's 15 seconds, and its shards stand still meanwhile.
  entityTerminationTimeout: "2 seconds"
} as const

const refuse = (option: string, detail: string) =>
  Layer.effectContext<unknown, InvalidOptions, never>(Effect.fail(new InvalidOptions({ option, detail })))

/** For an unknown option, the node lists only its own. */
const withAllOptions = ({ detail, option }: InvalidOptions) =>
  refuse(
    option,
    detail.startsWith("unknown option") && !option.includes(".")
      ? `${detail}, runner, sharding, fastFailover, keepFinished, maxBytes`
      : detail
  )

const layerRunner = ({ runner, sharding = {}, ...storage }: RunnerOptions) =>
  Layer.unwrap(
    Effect.gen(function* () {
      // Node runs TypeScript without checking its types, and a typo would silently leave the default.
      const names = Object.keys(ShardingConfig.defaults).filter((name) => name !== "runnerAddress")
      const unknown = Object.keys(sharding).find((name) => !names.includes(name))
      if (unknown !== undefined) {
        const detail = `unknown option; expected one of: ${names.join(", ")}`
        return yield* new InvalidOptions({ option: `sharding.${unknown}`, detail })
      }
      for (const [name, value] of Object.entries(sharding))
        if (Duration.isDuration(Reflect.get(ShardingConfig.defaults, name)))
          yield* toDuration(`sharding.${name}`, value)
      const runnerAddress = runner === false ? Option.none() : Option.some(yield* parseRunner(runner))
      const shardingConfig = { ...shardingDefaults, ...sharding, runnerAddress }
      return RaftClusterStorage.layer(
        NodeClusterSocket.layer({ storage: "byo", clientOnly: runner === false, shardingConfig }),
        storage
      ).pipe(
        Layer.catchTag("SocketServerError", ({ reason }) =>
          refuse("runner", `cannot listen at ${runner}: ${String(reason.cause)}`)
        )
      )
    })
  )

const parseRunner = (runner: string): Effect.Effect<RunnerAddress.RunnerAddress, InvalidOptions> => {
  const address =
    typeof runner === "string" ? Result.getOrUndefined(Host.hostPortFromString(runner)) : undefined
  const isReachable =
    address !== undefined &&
    address.port !== 0 &&
    !(NetAddress.isIpAddress(address.host) && NetAddress.isUnspecified(address.host))
  if (isReachable) return Effect.succeed(RunnerAddress.make(Host.formatHost(address.host), address.port))
  const expected = 'the address at which other runners reach this one, such as "10.0.0.1:7301", or false'
  return Effect.fail(
    new InvalidOptions({ option: "runner", detail: `invalid value "${runner}": expected ${expected}` })
  )
}
