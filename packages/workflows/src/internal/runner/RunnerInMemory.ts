/**
 * Assembles the runner of `RaftRunner.layerMemory`, which tests use. It must start and stop while a
 * `TestClock` stands still. `MemoryRunners.ts` is the network between such runners.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as RaftClusterStorage from "../../RaftClusterStorage.ts"
import * as HashingInPlace from "../storage/HashingInPlace.ts"
import * as DeadRunners from "./DeadRunners.ts"
import * as MemoryRunners from "./MemoryRunners.ts"

type Settings = Partial<ShardingConfig.ShardingConfig["Service"]>

const shardCount = 12

/** Far more yields than a runner needs to take its shards on a node in memory. */
const maxStartYields = 100

/** `defaults` are those of Effect's settings that this runner shares with one on TCP. */
export const layer = (defaults: Settings, options: RaftClusterStorage.Options) => {
  const sharding = Layer.provide(MemoryRunners.layer, layerSettings(defaults)).pipe(Layer.orDie)
  const runner = Layer.merge(
    RaftClusterStorage.layer(sharding, options),
    DeadRunners.layer(MemoryRunners.probe)
  )
  return Layer.effectDiscard(awaitShardsIfAlone).pipe(
    Layer.provideMerge(runner),
    Layer.provideMerge(HashingInPlace.layer)
  )
}

const layerSettings = (defaults: Settings) =>
  Layer.unwrap(
    RaftNode.useSync(({ nodeId }) =>
      ShardingConfig.layer({
        ...defaults,
        // Running steps get no grace period. Nobody advances the `TestClock` while a test shuts down, so the
        // runner would wait forever for that period to end.
        entityTerminationTimeout: 0,
        shardsPerGroup: shardCount,
        runnerAddress: Option.some(MemoryRunners.toAddress(nodeId))
      })
    )
  )

/**
 * On a cluster of one node, waits until the runner has taken all shards. If a test called a workflow before
 * that, Effect would sleep and try again, and that sleep never ends while the `TestClock` stands still.
 *
 * The wait needs a limit, because the runner of a paused cluster gets no shards. A timeout would need the
 * clock too, so the limit is a number of yields.
 */
const awaitShardsIfAlone = Effect.gen(function* () {
  const { membership } = yield* RaftNode.use((node) => node.status)
  if (membership.voters.length !== 1) return
  const { hasShardId } = yield* Sharding
  const lastShard = ShardId.make("default", shardCount)
  for (let i = 0; i < maxStartYields && !hasShardId(lastShard); i++) yield* Effect.yieldNow
})
