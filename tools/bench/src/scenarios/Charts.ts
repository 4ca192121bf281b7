/**
 * Measures what the charts of docs/PERFORMANCE.md show, and writes them to docs/charts. Takes about three minutes.
 */
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Os from "node:os"
import * as NodePath from "node:path"
import * as Chart from "../charts/Chart.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import { type Bench, type Finding, inTurns, type Scenario } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Failover from "./Failover.ts"
import * as Regions from "./Regions.ts"
import * as Versus from "./Versus.ts"

const measurePuts = Effect.fnUntraced(function* (bench: Bench) {
  const [etcd, native] = yield* Versus.startClusters(bench)
  const variants = [1, 16, 64, 256].flatMap((clients) =>
    [native, etcd].map((cluster) => ({
      subject: cluster.subject,
      case: { clients },
      measure: Versus.measure(bench, cluster, { operation: "put", clients })
    }))
  )
  yield* inTurns(bench, variants)
}, Effect.scoped)

const measureFailover = Effect.fnUntraced(function* (bench: Bench) {
  const clusters = yield* Failover.startClusters(NodePath.join(bench.directory, "failover"), {})
  const variants = Failover.blows.flatMap((blow) =>
    clusters.toReversed().map((cluster) => Failover.variantOf(cluster, { blow, timing: "defaults" }))
  )
  yield* inTurns(bench, variants)
}, Effect.scoped)

/** The median of `figure` for each subject and each value of `varied`. */
const pointsOf = (findings: ReadonlyArray<Finding>, varied: string, figure: string): Array<Chart.Point> => {
  const relevant = findings.filter((finding) => varied in finding.case)
  const bars = Map.groupBy(relevant, (finding) => `${finding.case[varied]}/${finding.subject}`)
  return Array.from(bars.values(), (rounds) => ({
    category: rounds[0]!.case[varied]!,
    series: rounds[0]!.subject,
    value: Statistics.median(rounds.flatMap(({ figures }) => figures[figure] ?? []))
  }))
}

const calls = { writeMillis: "write", readMillis: "linearizable read", leaseReadMillis: "lease read" }

const chartsOf = (findings: ReadonlyArray<Finding>, conditions: string): Record<string, Chart.Chart> => ({
  throughput: {
    title: "Puts per second (higher is better)",
    subtitle: conditions,
    categoryTitle: "concurrent callers in one client",
    valueTitle: "puts/s",
    points: pointsOf(findings, "clients", "perSecond")
  },
  p99: {
    title: "p99 latency of a put (lower is better)",
    subtitle: conditions,
    categoryTitle: "concurrent callers in one client",
    valueTitle: "ms",
    points: pointsOf(findings, "clients", "p99Millis")
  },
  failover: {
    title: "Failover: longest time without a write (lower is better)",
    subtitle: `${conditions}; default election timeouts: 500 ms, etcd 1,000 ms`,
    categoryTitle: "signal to the leader",
    valueTitle: "ms",
    points: pointsOf(findings, "blow", "longestGapMillis")
  },
  regions: {
    title: "Latency with five regions and the leader in Virginia",
    subtitle: "Simulated: round trips of 30 to 150 ms, without disk and CPU time",
    categoryTitle: "region of the client",
    valueTitle: "ms",
    points: Object.entries(calls).flatMap(([figure, series]) =>
      pointsOf(findings, "client", figure).map((point) => ({ ...point, series }))
    )
  }
})

export const charts: Scenario = {
  name: "charts",
  summary: "the charts in docs/charts: throughput, p99 and failover beside etcd 3.5, and regions",
  defaults: { rounds: 2, seconds: 2 },
  layout: {
    baseline: "etcd",
    columns: [
      { figure: "perSecond", title: "puts/s", decimals: 0, ratio: true },
      { figure: "p99Millis", title: "p99 ms", decimals: 1, ratio: true },
      { figure: "longestGapMillis", title: "without a write ms", decimals: 0 },
      { figure: "writeMillis", title: "write ms", decimals: 0 }
    ]
  },
  run: Effect.fnUntraced(function* (given) {
    const fs = yield* FileSystem.FileSystem
    const etcdVersion = yield* EtcdVersion.requireReference
    const findings: Array<Finding> = []
    const bench: Bench = {
      ...given,
      report: (finding) => Effect.map(given.report(finding), () => void findings.push(finding))
    }
    yield* measurePuts(bench)
    yield* measureFailover(bench)
    yield* Regions.measureLatencies(bench, 5)

    const machine = `3 servers on ${Os.availableParallelism()} cores, etcd ${etcdVersion}`
    const conditions = bench.isQuick ? `Trial run, not to be quoted; ${machine}` : machine
    yield* Effect.orDie(fs.makeDirectory(Chart.directory, { recursive: true }))
    for (const [name, chart] of Object.entries(chartsOf(findings, conditions))) {
      const svg = yield* Chart.toSvg(chart)
      yield* Effect.orDie(fs.writeFileString(NodePath.join(Chart.directory, `${name}.svg`), svg))
    }
    return `The charts are in ${Chart.directory}.`
  })
}
