/** Measures how many watch events a server of etcd's API delivers. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Cluster } from "../cluster/Cluster.ts"
import { type Bench, BenchFailed } from "../Scenario.ts"
import * as Versus from "./Versus.ts"

const watchers = 64

export const measureEvents = (bench: Bench, cluster: Cluster) =>
  Effect.gen(function* () {
    const client = yield* EtcdClient.make({ endpoint: cluster.addressOf(yield* cluster.leader) })
    const all = Uint8Array.of(0)
    const create = Stream.succeed({
      request_union: { _tag: "create_request", value: { key: all, range_end: all } }
    } as const)
    const watching = yield* Effect.forkScoped(
      Effect.replicateEffect(Stream.runDrain(client.stream("Watch", create)), watchers, {
        concurrency: "unbounded"
      })
    )
    const puts = yield* Effect.raceFirst(
      Versus.measure(bench, cluster, { operation: "put", clients: 4 }),
      Effect.andThen(Fiber.join(watching), new BenchFailed({ message: "The watches have ended" }))
    )
    return {
      ...puts,
      perSecond: puts["perSecond"]! * watchers,
      serverCpuMicrosPerOp: puts["serverCpuMicrosPerOp"]! / watchers
    }
  }).pipe(
    Effect.scoped,
    Effect.mapError(({ message }) => new BenchFailed({ message }))
  )
