/**
 * The scenario `compare`, which measures our key-value store beside etcd, in about a quarter of an hour. The
 * cases and the ratios that we expect are in `Budget.ts`.
 *
 * The systems that it measures are called subjects: "etcd", "now" for this checkout, and "before" for an
 * earlier checkout, if `--before` names one. Each subject has a cluster of three processes. The clusters run
 * at the same time and get each load in turns, so that changes in the host's speed affect them alike. The
 * clients are always those of this checkout, but each checkout is measured with its own CLI.
 *
 * There are four parts, each with new servers: single large jobs (`Features.ts`), our native and HTTP APIs,
 * our implementation of etcd's API, and large values (`LargeValues.ts`).
 */
import * as Arr from "effect/Array"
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
import { type Bench, measureInTurns, isChosen, type Scenario, warmUpAndMeasure } from "../Scenario.ts"
import * as WarmUp from "../WarmUp.ts"
import * as Failover from "./Failover.ts"
import * as Features from "./Features.ts"
import * as Idle from "./Idle.ts"
import * as LargeValues from "./LargeValues.ts"
import * as Versus from "./Versus.ts"

/** The builds of our server, by subject. */
type Programs = { readonly before?: Program.Program; readonly now: Program.Program }

export const compare: Scenario = {
  name: "compare",
  summary: "this checkout beside etcd 3.5 and that of `--before`, with the floors of the budget",
  defaults: { rounds: 3, seconds: 2 },
  layout: (all) => Object.values(Budget.formatTables(all)).join("\n\n"),
  run: Effect.fnUntraced(function* (bench) {
    const etcdVersion = yield* EtcdVersion.requireReference
    const before = bench.before === undefined ? {} : { before: yield* Program.bundle(bench.before) }
    const programs = { ...before, now: yield* Program.bundled }
    yield* Features.measure(bench, programs)
    yield* measureOwnApis(bench, programs)
    yield* measureEtcdApi(bench, programs)
    yield* LargeValues.measure(bench, programs)
    return (
      `etcd ${etcdVersion}, Node ${process.versions.node}, ${Os.availableParallelism()} cores; ` +
      `${bench.rounds} rounds of ${bench.seconds} s in each run.`
    )
  })
}

/** The same running servers, as seen through each API. A `Cluster` has the protocol and addresses of one. */
type ClustersByApi = Record<"native" | "http" | "etcd", Cluster>

/** Starts the servers of each subject. Ours listen for etcd's API only if `servesEtcdApi` is set. */
const startSubjects = Effect.fnUntraced(function* (
  bench: Bench,
  programs: Programs,
  { servesEtcdApi }: { readonly servesEtcdApi: boolean }
) {
  const clusterOptions = (subject: string) => ({
    directory: NodePath.join(bench.directory, servesEtcdApi ? "etcd-api" : "own", subject),
    size: 3
  })
  const etcd = yield* EtcdCluster.make(clusterOptions("etcd"))
  yield* startAll(etcd)
  // For etcd, the counterpart of our native API is its gRPC API, and that of our HTTP API is its JSON
  // gateway.
  const subjects: Array<ClustersByApi> = [{ native: etcd, http: { ...etcd, protocol: "gateway" }, etcd }]
  for (const [subject, program] of Object.entries(programs)) {
    const ours = yield* RaftCluster.make({ ...clusterOptions(subject), program, hasEtcd: servesEtcdApi })
    yield* startAll(ours.native)
    subjects.push({
      native: { ...ours.native, subject },
      http: { ...ours.http, subject },
      etcd: { ...ours.etcd, subject }
    })
  }
  return subjects
})

/**
 * Loads that differ only in one setting, such as the size of the values. They are measured in the same turns,
 * so that they can be compared with each other, and only the first needs a warm-up.
 */
type Group = ReadonlyArray<Versus.Load & Measurement.Case>

/**
 * Measures the loads of one API that `--only` has chosen, one group after the other. Each cluster has its own
 * load generator, a process that runs all of these loads. The first load gets a longer warm-up than the later
 * ones, because the code of the generators and of this API is still cold.
 */
const measureLoads = Effect.fnUntraced(function* (
  bench: Bench,
  clusters: ReadonlyArray<Cluster>,
  groups: ReadonlyArray<Group>
) {
  const chosenGroups = groups
    .map((group) => group.filter((load) => isChosen(bench, load)))
    .filter(Arr.isArrayNonEmpty)
  if (chosenGroups.length === 0) return
  const generators = yield* Effect.replicateEffect(LoadRun.start(), clusters.length)
  const toVariants = (load: Group[number]) =>
    clusters.map((cluster, index) => ({
      subject: cluster.subject,
      case: load,
      warmUpShare: cluster.subject === "etcd" ? WarmUp.etcdShare : 1,
      measure: (seconds: number) => Versus.measure(generators[index]!, cluster, load, seconds)
    }))
  for (const [index, [first, ...others]] of chosenGroups.entries()) {
    const position = index === 0 ? "first" : "later"
    yield* warmUpAndMeasure(bench, position, toVariants(first), others.flatMap(toVariants))
  }
}, Effect.scoped)

/** Measures the idle servers, then the loads of the native and the HTTP API, and finally the failovers. */
const measureOwnApis = Effect.fnUntraced(function* (bench: Bench, programs: Programs) {
  const { cases } = Budget
  const { failover, frozenLeader, idle } = cases
  const nativeLoads = [
    [cases.put64, cases.put64WithoutSessions],
    [cases.put256],
    [cases.put64Connections],
    [cases.get64],
    [cases.put1]
  ]
  const httpLoads = [
    [cases.httpPut, cases.httpPutTenfold],
    [cases.httpGet, cases.httpGetTenfold]
  ]
  const allCases = [idle, ...nativeLoads.flat(), ...httpLoads.flat(), failover, frozenLeader]
  if (!allCases.some((measured) => isChosen(bench, measured))) return
  const subjects = yield* startSubjects(bench, programs, { servesEtcdApi: false })
  const nativeClusters = subjects.map(({ native }) => native)
  const httpClusters = subjects.map(({ http }) => http)

  // This comes first, before any load has made the servers' memory grow.
  if (isChosen(bench, idle)) yield* Idle.measure({ ...bench, rounds: 1 }, nativeClusters)

  yield* measureLoads(bench, nativeClusters, nativeLoads)
  yield* measureLoads(bench, httpClusters, httpLoads)

  const failoverCases = [failover, frozenLeader].filter((measured) => isChosen(bench, measured))
  yield* measureInTurns(
    bench,
    failoverCases.flatMap((measured) =>
      nativeClusters.map((cluster) => Failover.makeTrial(cluster, measured))
    )
  )
}, Effect.scoped)

/**
 * Measures the loads of etcd's API. They get servers of their own, because serving this API takes memory,
 * which would distort the figures of `measureOwnApis`.
 */
const measureEtcdApi = Effect.fnUntraced(function* (bench: Bench, programs: Programs) {
  const { etcdGet, etcdPut, etcdPut256, etcdPut64Connections, etcdTxn, etcdTxnTenfold } = Budget.cases
  const loads = [[etcdPut], [etcdPut256], [etcdPut64Connections], [etcdGet], [etcdTxn, etcdTxnTenfold]]
  if (!loads.flat().some((load) => isChosen(bench, load))) return
  const subjects = yield* startSubjects(bench, programs, { servesEtcdApi: true })
  const clusters = subjects.map(({ etcd }) => etcd)
  yield* measureLoads(bench, clusters, loads)
}, Effect.scoped)
