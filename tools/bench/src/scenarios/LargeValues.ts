/**
 * The part of the scenario `compare` that writes values of 2 to 50 KiB, to etcd and to our servers.
 */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { type Cluster, startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import type { Program } from "../cluster/Program.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import { type Bench, measureInTurns, isChosen } from "../Scenario.ts"
import * as Versus from "./Versus.ts"

/** The sizes of the values are spread evenly between these two. */
const sizes = { valueBytes: 2 * 1024, maxValueBytes: 50 * 1024 }

/**
 * The limit of etcd's database. It keeps every revision, so on a fast host it would reach the default of 2
 * GiB.
 */
const etcdQuotaBytes = 8 * 1024 ** 3

/** Three running servers: those of etcd, or those of one of our builds. */
interface System {
  readonly subject: string
  /** The same servers, as seen through each API. For etcd, both are its gRPC API. */
  readonly clusters: Record<"native" | "etcd", Cluster>
}

/** Starts one cluster of etcd, and one for each of our builds. */
const startSystems = Effect.fnUntraced(function* (bench: Bench, programs: Readonly<Record<string, Program>>) {
  const clusterOptions = (name: string) => ({
    directory: NodePath.join(bench.directory, "large", name),
    size: 3
  })
  const etcd = yield* EtcdCluster.make({ ...clusterOptions("etcd"), quotaBytes: etcdQuotaBytes })
  yield* startAll(etcd)
  const systems: Array<System> = [{ subject: "etcd", clusters: { native: etcd, etcd } }]
  for (const [subject, program] of Object.entries(programs)) {
    const clusters = yield* RaftCluster.make({ ...clusterOptions(subject), program, hasEtcd: true })
    yield* startAll(clusters.native)
    systems.push({ subject, clusters })
  }
  return systems
})

/**
 * Measures the cases with large values that `--only` has chosen. `programs` has the builds of our server, by
 * the name under which each is reported.
 */
export const measure = Effect.fnUntraced(function* (
  bench: Bench,
  programs: Readonly<Record<string, Program>>
) {
  const loads = Budget.largeCases.filter((load) => isChosen(bench, load))
  if (loads.length === 0) return
  const systems = yield* startSystems(bench, programs)
  const generate = yield* LoadRun.start()
  for (const load of loads) {
    const variants = systems.map(({ clusters, subject }) => ({
      subject,
      case: load,
      measure: Versus.measure(generate, clusters[load.api], { ...load, ...sizes }, bench.seconds)
    }))
    // The warm-up is one whole measurement whose results are discarded. The usual warm-up of
    // `warmUpAndMeasure` can take minutes, in which these values could fill etcd's database.
    if (!bench.isQuick) yield* measureInTurns({ ...bench, report: () => Effect.void }, variants)
    yield* measureInTurns(bench, variants)
  }
}, Effect.scoped)
