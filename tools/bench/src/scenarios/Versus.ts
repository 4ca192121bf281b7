/** Puts the same load on our servers and on etcd's, from a client in the same language. */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import type { Cluster } from "../cluster/Cluster.ts"
import { startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type { LoadSpec, Operation } from "../load/LoadSpec.ts"
import type { Bench } from "../Scenario.ts"

const valueBytes = 256
const keys = 1000
const warmUpSeconds = 1

/** Three etcd servers and three of ours, running. */
export const startClusters = Effect.fnUntraced(function* (bench: Bench) {
  const etcd = yield* EtcdCluster.make({ directory: NodePath.join(bench.directory, "etcd"), size: 3 })
  const ours = yield* RaftCluster.make({ directory: NodePath.join(bench.directory, "ours"), size: 3 })
  yield* Effect.forEach([etcd, ours.native], startAll, { discard: true })
  const clusters = [etcd, ours.native] as const
  yield* Effect.forEach(clusters, (cluster) => settle(bench, cluster), { discard: true })
  return clusters
})

/** Servers run for long. What they cost in their first seconds, while code is compiled, is not of interest. */
export const settle = (bench: Bench, cluster: Cluster) =>
  Effect.flatMap(cluster.leader, (leader) =>
    LoadRun.generate({
      protocol: cluster.protocol,
      endpoints: [cluster.addressOf(leader)],
      operation: "mix 90:10",
      clients: 64,
      valueBytes,
      keys,
      seconds: bench.isQuick ? 1 : 6,
      warmUpSeconds
    })
  )

export interface Load {
  readonly operation: Operation
  readonly clients: number
  /** See `LoadSpec`. */
  readonly connections?: number
}

/** One round of a load on a cluster. */
export const measure = Effect.fnUntraced(function* (
  bench: Bench,
  cluster: Cluster,
  { clients, connections = 1, operation }: Load
) {
  const leader = yield* cluster.leader
  const spec: LoadSpec = {
    protocol: cluster.protocol,
    endpoints: [cluster.addressOf(leader)],
    operation,
    clients,
    connections,
    valueBytes,
    keys,
    seconds: bench.seconds,
    warmUpSeconds
  }
  return yield* LoadRun.measure(cluster, spec)
})
