/** The tables and charts of the documentation, all computed from the measurements in docs/measurements. */
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import * as Measurement from "../Measurement.ts"
import { loads } from "../overload/Figures.ts"
import * as Report from "../postgres/Report.ts"
import * as RegionCluster from "../regions/RegionCluster.ts"
import * as Runs from "../Runs.ts"
import type { Chart, Point } from "./Chart.ts"
import { doors, type Recorded } from "./Recorded.ts"

export const root = NodePath.resolve(import.meta.dirname, "../../../..")

export const measurementsFolder = NodePath.join(root, "docs/measurements")

/** The pages that have generated tables. */
export const pages = ["README.md", "docs/PERFORMANCE.md"]

type Measurements = ReadonlyArray<Measurement.Measurement>

const atDoor = ({ overload }: Recorded, door: string, load = 3) =>
  overload.filter((one) => one.case["door"] === door && one.case["load"] === load && !("patient" in one.case))

const minGoodputPercent = 60

const formatOverload = (all: Recorded) =>
  Runs.markdown(
    [
      "API",
      "capacity per second",
      "goodput, %",
      "floor",
      "worst second, %",
      "p50 ms",
      "elections",
      "largest server, MB",
      "s to normal",
      "punctual, %"
    ],
    Object.keys(doors).map((door) => {
      const valuesOf = (figure: string) => Runs.valuesOf(atDoor(all, door), figure)
      return [
        `\`${door}\``,
        ...["capacity", "goodputPercent"].map((figure) => Runs.formatRange(valuesOf(figure))),
        door === "etcd" ? "" : Runs.formatVerdict(valuesOf("goodputPercent"), { atLeast: minGoodputPercent }),
        ...[
          "worstSecondPercent",
          "p50Millis",
          "elections",
          "peakMegabytes",
          "recoverySeconds",
          "punctualPercent"
        ].map((figure) => Runs.formatRange(valuesOf(figure)))
      ]
    })
  )

const formatMixedSpike = ({ overload }: Recorded) =>
  Runs.markdown(
    ["API", "goodput, %", "errors of callers without a deadline", "elections"],
    Object.keys(doors).map((door) => {
      const spikes = overload.filter((one) => one.case["door"] === door && "patient" in one.case)
      return [
        `\`${door}\``,
        ...["goodputPercent", "patientErrors", "elections"].map((figure) =>
          Runs.formatRange(Runs.valuesOf(spikes, figure))
        )
      ]
    })
  )

/** A row of the README, which has only the few that help a reader decide. */
const toOverviewRow = (title: string, ours: Measurements, theirs: Measurements, figure: string) => {
  const ratios = Runs.ratiosOf(ours, theirs, figure)
  const medians = [ours, theirs].map((side) => Runs.format(Runs.medianOf(side, figure)))
  const result = Runs.formatResult(ratios, figure === "perSecond" ? "higher" : "lower")
  return [title, ...medians, `${Runs.formatRange(ratios, 2)}: ${result}`]
}

const formatOverview = (all: Recorded) => {
  const { ours, postgres, stored } = Report.subjects
  const toSqlRow = (title: string, measured: Measurement.Case, figure: string, baseline = postgres) => {
    const of = (subject: string) => Measurement.select(all.postgres, subject, measured)
    return toOverviewRow(title, of(ours), of(baseline), figure)
  }
  const toStoreRow = (title: string, measured: Measurement.Case, figure: string, nodeFlags?: string) => {
    const of = (subject: string) => Budget.select(all.compare, subject, { case: measured, nodeFlags })
    return toOverviewRow(title, of("now"), of("etcd"), figure)
  }
  const [cpu, gap] = ["serverCpuMicrosPerOp", "longestGapMillis"]
  const transfer = { operation: "transfer", clients: 64 }
  return Runs.markdown(
    ["", "effect-raft", "etcd or PostgreSQL", "ours ÷ theirs"],
    [
      toStoreRow("store: puts per second, 64 callers in one client", Budget.cases.put64, "perSecond"),
      toStoreRow("store: puts per second, 64 callers through etcd's API", Budget.cases.etcdPut, "perSecond"),
      toStoreRow("store: puts per second, one caller", Budget.cases.put1, "perSecond"),
      ...Budget.toLargeRows(all.compare)
        .filter((row) => row.case.api !== "etcd")
        .map((row) => toStoreRow(`store: ${row.title}`, row.case, row.figure, row.nodeFlags)),
      toStoreRow("store: failover after `kill -9` of the leader, ms", Budget.cases.failover, gap),
      toStoreRow("store: failover from a leader that falls silent, ms", Budget.cases.frozenLeader, gap),
      toStoreRow("store: memory of three idle servers, MB", Budget.cases.idle, "serverResidentMb"),
      toSqlRow("SQL: µs of CPU time for a bank transfer over HTTP, 64 callers", transfer, cpu),
      toSqlRow("SQL: the same, with a stored function in PostgreSQL", transfer, cpu, stored),
      toSqlRow("SQL: µs of CPU time for a transfer, one caller", { ...transfer, clients: 1 }, cpu),
      toSqlRow("SQL: from a restart to the first write, ms", { operation: "restart" }, "restartMillis")
    ]
  )
}

const calls = { writeMillis: "write", readMillis: "linearizable read", leaseReadMillis: "lease read" }

const regionSizes = Object.entries({ three: 3, five: 5 })

/** Empty for a region that the cluster does not have. */
const formatRegionFigure = ({ regions }: Recorded, measured: Measurement.Case, figure: string) =>
  Runs.format(Runs.medianOf(Measurement.select(regions, "effect-raft", measured), figure))

const formatRegionLatencies = (all: Recorded) => {
  const { names, roundTripMillis } = RegionCluster
  const toRows = (title: string, figure: string) =>
    regionSizes.map(([size, regions]) => [
      `${title}, ${size} regions`,
      ...names.map((client) => formatRegionFigure(all, { regions, client }, figure))
    ])
  return Runs.markdown(
    ["client in", ...names],
    [
      ["round trip to the leader", ...names.map((_, region) => `${roundTripMillis(region, 0)}`)],
      ...toRows(calls.writeMillis, "writeMillis"),
      ...toRows(calls.readMillis, "readMillis")
    ]
  )
}

const formatRegionFailovers = (all: Recorded) => {
  const { electionTimeoutsMillis, failures } = RegionCluster
  const toRow = (size: string, regions: number, failure: string) => [
    `${size} regions, ${failure}`,
    ...electionTimeoutsMillis.map((electionTimeoutMillis) =>
      ["p50Millis", "maxMillis"]
        .map((figure) => formatRegionFigure(all, { regions, failure, electionTimeoutMillis }, figure))
        .join(" / ")
    )
  ]
  return Runs.markdown(
    ["`electionTimeout`", ...electionTimeoutsMillis.map((millis) => Runs.format(millis))],
    regionSizes.flatMap(([size, regions]) => failures.map((failure) => toRow(size, regions, failure)))
  )
}

const toTables = (all: Recorded): Readonly<Record<string, string>> => ({
  ...Report.formatTables(all.postgres),
  etcd: Budget.table(all.compare),
  overload: formatOverload(all),
  "mixed spike": formatMixedSpike(all),
  "region latencies": formatRegionLatencies(all),
  "region failovers": formatRegionFailovers(all),
  overview: formatOverview(all)
})

/** Replaces what stands between `<!-- measured: NAME -->` and `<!-- end -->`. */
export const fillTables = (markdown: string, all: Recorded): string => {
  const tables = toTables(all)
  return markdown.replaceAll(/<!-- measured: (.+?) -->\n[^]*?<!-- end -->/g, (_, name: string) => {
    if (tables[name] === undefined)
      throw new Error(`There is no table "${name}"; expected one of: ${Object.keys(tables).join(", ")}`)
    return `<!-- measured: ${name} -->\n\n${tables[name]}\n\n<!-- end -->`
  })
}

export const toCharts = (all: Recorded): Readonly<Record<string, Chart>> => {
  const { failover, frozenLeader, put1, put256, put64 } = Budget.cases
  const besideEtcd = (cases: ReadonlyArray<Measurement.Case>, varied: string, figure: string): Array<Point> =>
    cases.flatMap((measured) =>
      Object.entries({ now: "effect-raft", etcd: "etcd" }).map(([subject, series]) => ({
        category: measured[varied]!,
        series,
        value: Runs.medianOf(Measurement.select(all.compare, subject, measured), figure)
      }))
    )
  const subtitle = "Medians of the runs; 3 servers, beside etcd 3.5"
  const byCallers = { subtitle, categoryTitle: "concurrent callers in one client" }
  return {
    throughput: {
      ...byCallers,
      title: "Puts per second (higher is better)",
      valueTitle: "puts/s",
      points: besideEtcd([put1, put64, put256], "clients", "perSecond")
    },
    p99: {
      ...byCallers,
      title: "p99 latency of a put (lower is better)",
      valueTitle: "ms",
      points: besideEtcd([put1, put64, put256], "clients", "p99Millis")
    },
    failover: {
      title: "Failover: longest time without a write (lower is better)",
      subtitle: `${subtitle}; default election timeouts: 500 ms, etcd 1,000 ms`,
      categoryTitle: "signal to the leader",
      valueTitle: "ms",
      points: besideEtcd([failover, frozenLeader], "blow", "longestGapMillis")
    },
    overload: {
      title: "Calls answered within 2 s, by the offered load (higher is better)",
      subtitle:
        "Medians of the runs; 3 servers with a CPU limit. Capacity is measured by callers without a deadline",
      categoryTitle: "API",
      valueTitle: "% of the capacity",
      points: Object.entries(doors).flatMap(([door, category]) =>
        loads.map((load) => ({
          category,
          series: `${load} × the capacity`,
          value: Runs.medianOf(atDoor(all, door, load), "goodputPercent")
        }))
      )
    },
    regions: {
      title: "Latency with five regions and the leader in Virginia",
      subtitle: "Simulated: round trips of 30 to 150 ms, without disk and CPU time",
      categoryTitle: "region of the client",
      valueTitle: "ms",
      points: Object.entries(calls).flatMap(([figure, series]) =>
        all.regions
          .filter((one) => one.case["regions"] === 5 && "client" in one.case)
          .map((one) => ({ category: one.case["client"]!, series, value: one.figures[figure]! }))
      )
    }
  }
}
