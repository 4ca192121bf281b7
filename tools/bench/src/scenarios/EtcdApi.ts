/** Our etcd API beside etcd, with the same client: three servers each, 64 callers at the leader. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as NodePath from "node:path"
import { type Cluster, startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import { type Bench, BenchFailed, inTurns, type Scenario } from "../Scenario.ts"
import * as Versus from "./Versus.ts"

const operations = ["put", "linearizable get", "kubernetes txn"] as const
const watchers = 64

export const etcdApi: Scenario = {
  name: "etcd-api",
  summary: "our etcd API beside etcd: puts, gets, the transaction of Kubernetes, and watch events",
  layout: {
    baseline: "etcd",
    columns: Versus.layout.columns.filter(({ figure }) =>
      /^(perSecond|p99Millis|serverCpu|serverResident|failed)/.test(figure)
    )
  },
  run: Effect.fnUntraced(function* (bench) {
    yield* EtcdVersion.requireAny
    const etcd = yield* EtcdCluster.make({ directory: NodePath.join(bench.directory, "etcd"), size: 3 })
    const ours = yield* RaftCluster.make({
      directory: NodePath.join(bench.directory, "ours"),
      size: 3,
      hasEtcd: true
    })
    const clusters = [etcd, ours.etcd]
    for (const cluster of clusters) yield* Effect.andThen(startAll(cluster), Versus.settle(bench, cluster))
    const variants = [...operations, "watch event" as const].flatMap((operation) =>
      clusters.map((cluster) => ({
        subject: cluster.subject,
        case: { operation },
        measure:
          operation === "watch event"
            ? measureEvents(bench, cluster)
            : Versus.measure(bench, cluster, { operation, clients: 64 })
      }))
    )
    yield* inTurns(
      bench,
      variants.filter((variant) => variant.case.operation.includes(bench.only))
    )
    return `For watch events, ${watchers} streams watch the puts of 4 clients, whose cost is included`
  })
}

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
