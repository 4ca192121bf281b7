/**
 * Runners of Effect's cluster in a test: all in one process, with a replicated state machine as their only
 * connection.
 */
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { layerHashingInPlace } from "../../../../tests/support/HashingInPlace.ts"
import type { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftClusterStorage from "../../src/RaftClusterStorage.ts"
import type * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"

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
  ).pipe(Layer.provideMerge(machine), Layer.provideMerge(layerHashingInPlace), Layer.orDie)

type AnyMethod = (...args: ReadonlyArray<unknown>) => Effect.Effect<unknown, unknown>

/** Calls that begin while `isSilent` never reach the state machine, as after a crash or without a quorum. */
export const silentWhile = (
  methods: ClusterMachine["Service"],
  isSilent: () => boolean
): ClusterMachine["Service"] =>
  Object.fromEntries(
    Object.entries(methods).map(([name, method]) => [
      name,
      Object.assign(
        (...args: ReadonlyArray<unknown>) =>
          Effect.suspend(() => (isSilent() ? Effect.never : (method as AnyMethod)(...args))),
        method
      )
    ])
  ) as never
