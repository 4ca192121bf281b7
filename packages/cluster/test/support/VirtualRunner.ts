/** Runners of Effect's cluster in a test: all in one process, with a replicated state machine as their only connection. */
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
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
  ).pipe(Layer.provideMerge(machine), Layer.orDie)
