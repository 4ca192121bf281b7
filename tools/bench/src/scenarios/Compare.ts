/**
 * etcd, this checkout and optionally an earlier one (`--before`) in one run of about twenty minutes. The
 * clients are always those of this checkout.
 */
import * as Effect from "effect/Effect"
import * as Os from "node:os"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { type Cluster, startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import * as Program from "../cluster/Program.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type * as Measurement from "../Measurement.ts"
import { type Bench, inTurns, isChosen, type Scenario, warmInTurns } from "../Scenario.ts"
import * as Failover from "./Failover.ts"
import * as Idle from "./Idle.ts"
import * as LargeValues from "./LargeValues.ts"
import * as Versus from "./Versus.ts"

type Programs = { readonly before?: Program.Program; readonly now: Program.Program }

export const compare: Scenario = {
  name: "compare",
  summary: "this checkout beside etcd 3.5 and that of `--before`, with the floors of the budget",
  defaults: { rounds: 3, seconds: 3 },
  layout: Budget.table,
  run: Effect.fnUntraced(function* (bench) {
    const etcdVersion = yield* EtcdVersion.requireReference
    const before = bench.before === undefined ? {} : { before: yield* Program.bundle(bench.before) }
    const programs = { ...before, now: yield* Program.bundled }
    if (Object.values(Budget.cases).some((measured) => isChosen(bench, measured))) {
      yield* measureOwnApis(bench, programs)
      yield* measureEtcdApi(bench, programs)
    }
    yield* LargeValues.measure(bench, programs)
    return (
      `etcd ${etcdVersion}, Node ${process.versions.node}, ${Os.availableParallelism()} cores; ` +
      `${bench.rounds} rounds of ${bench.seconds} s in each run.`
    )
  })
}

/** The running systems, each as a `Cluster` for each protocol. */
const start = Effect.fnUntraced(function* (bench: Bench, programs: Programs, hasEtcd: boolean) {
  const place = (subject: string) => ({
    directory: NodePath.join(bench.directory, hasEtcd ? "etcd-api" : "own", subject),
    size: 3
  })
  const etcd = yield* Effect.tap(EtcdCluster.make(place("etcd")), startAll)
  const systems: Array<Record<"native" | "http" | "etcd", Cluster>> = [
    { native: etcd, http: { ...etcd, protocol: "gateway" }, etcd }
  ]
  for (const [subject, program] of Object.entries(programs)) {
    const ours = yield* RaftCluster.make({ ...place(subject), program, hasEtcd })
    yield* startAll(ours.native)
    systems.push({
      native: { ...ours.native, subject },
      http: { ...ours.http, subject },
      etcd: { ...ours.etcd, subject }
    })
  }
  return systems
})

/** The loads of one API. The first of them warms up that API, and a load generator for each cluster. */
const measureLoads = Effect.fnUntraced(function* (
  bench: Bench,
  clusters: ReadonlyArray<Cluster>,
  loads: ReadonlyArray<Versus.Load & Measurement.Case>
) {
  const generators = yield* Effect.replicateEffect(LoadRun.start(), clusters.length)
  for (const [position, load] of loads.filter((each) => isChosen(bench, each)).entries()) {
    const variants = clusters.map((cluster, at) => ({
      subject: cluster.subject,
      case: load,
      measure: (seconds: number) => Versus.measure(generators[at]!, cluster, load, seconds)
    }))
    yield* warmInTurns(bench, position === 0 ? "first" : "later", variants)
  }
}, Effect.scoped)

const measureOwnApis = Effect.fnUntraced(function* (bench: Bench, programs: Programs) {
  const { failover, frozenLeader, get64, idle, put1, put256, put64, put64Connections } = Budget.cases
  const systems = yield* start(bench, programs, false)
  const native = systems.map((system) => system.native)
  const http = systems.map((system) => system.http)
  if (isChosen(bench, idle)) yield* Idle.measure({ ...bench, rounds: 1 }, native)
  yield* measureLoads(bench, native, [put64, put256, put64Connections, get64, put1])
  yield* measureLoads(bench, http, [Budget.cases.httpPut, Budget.cases.httpGet])
  const blows = [failover, frozenLeader].filter((blow) => isChosen(bench, blow))
  yield* inTurns(
    bench,
    blows.flatMap((blow) => native.map((cluster) => Failover.variantOf(cluster, blow)))
  )
}, Effect.scoped)

/** On servers of their own, because this API takes memory. */
const measureEtcdApi = Effect.fnUntraced(function* (bench: Bench, programs: Programs) {
  const { etcdGet, etcdPut, etcdPut256, etcdPut64Connections, etcdTxn } = Budget.cases
  const clusters = (yield* start(bench, programs, true)).map((system) => system.etcd)
  yield* measureLoads(bench, clusters, [etcdPut, etcdPut256, etcdPut64Connections, etcdGet, etcdTxn])
}, Effect.scoped)
