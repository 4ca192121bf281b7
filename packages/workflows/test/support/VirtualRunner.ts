/**
 * Real runners of Effect's cluster that need no network, so that a test can run several in one process, or on
 * a test clock. They can't reach each other, and exchange messages only through the `ClusterMachine`.
 */
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as HashingInPlace from "../../src/internal/storage/HashingInPlace.ts"
import type { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftClusterStorage from "../../src/RaftClusterStorage.ts"
import type * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"

/**
 * A runner with its workflow engine, which stores its messages in `machine`. Its address is `<name>:1`, and
 * there are four shards, "default:1" to "default:4". `config` overrides these and Effect's other settings,
 * and `options` are those of the message storage.
 */
export const layer = (
  name: string,
  machine: Layer.Layer<ClusterMachine>,
  config: Partial<ShardingConfig.ShardingConfig["Service"]> = {},
  options: RaftMessageStorage.Options = {}
) =>
  RaftClusterStorage.layer(
    Sharding.layer.pipe(
      Layer.provideMerge(Runners.layerNoop),
      Layer.provide(RunnerHealth.layerNoop),
      Layer.provide(
        ShardingConfig.layer({
          runnerAddress: Option.some(RunnerAddress.make(name, 1)),
          shardsPerGroup: 4,
          ...config
        })
      )
    ),
    options
  ).pipe(Layer.provideMerge(machine), Layer.provideMerge(HashingInPlace.layer), Layer.orDie)

type AnyMethod = (...args: ReadonlyArray<unknown>) => Effect.Effect<unknown, unknown>

/**
 * Wraps the methods of the state machine to imitate a crash or the loss of the quorum. Each call asks
 * `isSilent` once, when it begins. If that returns `true`, the call never reaches the state machine, and
 * never ends.
 */
export const silentWhile = (
  methods: ClusterMachine["Service"],
  isSilent: () => boolean
): ClusterMachine["Service"] => {
  const wrap = (method: AnyMethod) => {
    const wrapper: AnyMethod = (...args) =>
      Effect.suspend(() => (isSilent() ? Effect.never : method(...args)))
    // The properties of a method, such as the `changes` of a query, are copied, and are not silenced.
    return Object.assign(wrapper, method)
  }
  const wrapped = Object.entries(methods).map(([name, method]) => [name, wrap(method as AnyMethod)])
  return Object.fromEntries(wrapped) as never
}
