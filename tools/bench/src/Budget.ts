/**
 * The performance budget: its rows with their limits, and the Markdown table of a run for docs/PERFORMANCE.md.
 */
import * as Measurement from "./Measurement.ts"
import * as Summary from "./Summary.ts"

/** The cases that the rows refer to. */
export const cases = {
  put1: { operation: "put", clients: 1 },
  put64: { operation: "put", clients: 64 },
  put256: { operation: "put", clients: 256 },
  put64Connections: { operation: "put", clients: 64, connections: 64 },
  get64: { operation: "linearizable get", clients: 64 },
  failover: { blow: "kill -9", timing: "defaults" },
  idle: { servers: 3 },
  httpPut: { api: "http", operation: "put", clients: 64 },
  httpGet: { api: "http", operation: "linearizable get", clients: 64 },
  etcdPut: { api: "etcd", operation: "put", clients: 64 },
  etcdPut256: { api: "etcd", operation: "put", clients: 256 },
  etcdPut64Connections: { api: "etcd", operation: "put", clients: 64, connections: 64 },
  etcdGet: { api: "etcd", operation: "linearizable get", clients: 64 },
  etcdTxn: { api: "etcd", operation: "kubernetes txn", clients: 64 },
  etcdWatch: { api: "etcd", operation: "watch event" }
} as const

/** Bounds the ratio of our median to etcd's. */
type Limit = { readonly atLeast: number } | { readonly atMost: number }

interface Row {
  readonly title: string
  readonly case: Measurement.Case
  readonly figure: string
  readonly decimals?: number
  readonly limit?: Limit
}

const throughput = (title: string, measured: Measurement.Case, atLeast: number): Row => ({
  title,
  case: measured,
  figure: "perSecond",
  limit: { atLeast }
})

const speedAndCost = (title: string, measured: Measurement.Case, atLeast?: number): ReadonlyArray<Row> => [
  { title, case: measured, figure: "perSecond", ...(atLeast !== undefined && { limit: { atLeast } }) },
  { title: "… server CPU time of each, µs", case: measured, figure: "serverCpuMicrosPerOp" }
]

const rows: ReadonlyArray<Row> = [
  throughput("puts/s, 1 client", cases.put1, 0.7),
  throughput("puts/s, 64 callers on one connection", cases.put64, 2.6),
  throughput("puts/s, 256 callers on one connection", cases.put256, 3.5),
  throughput("puts/s, 64 clients with a connection each", cases.put64Connections, 1.4),
  throughput("linearizable reads/s, 64 callers", cases.get64, 4.5),
  {
    title: "p99 of a put, 64 callers, ms",
    case: cases.put64,
    figure: "p99Millis",
    decimals: 1,
    limit: { atMost: 0.6 }
  },
  {
    title: "`kill -9` of the leader to the next write, ms",
    case: cases.failover,
    figure: "longestGapMillis",
    limit: { atMost: 0.15 }
  },
  { title: "p50 of a put, 1 client, ms", case: cases.put1, figure: "p50Millis", decimals: 2 },
  { title: "server CPU time per put, 64 callers, µs", case: cases.put64, figure: "serverCpuMicrosPerOp" },
  {
    title: "RSS of three servers, 256 callers, MB",
    case: cases.put256,
    figure: "serverResidentMb",
    limit: { atMost: 1.7 }
  },
  { title: "CPU of an idle server, % of a core", case: cases.idle, figure: "cpuPercentOfACore", decimals: 1 },
  { title: "RSS of three idle servers, MB", case: cases.idle, figure: "serverResidentMb" },
  ...speedAndCost("HTTP puts/s, 64 clients (etcd: JSON gateway)", cases.httpPut),
  ...speedAndCost("HTTP gets/s, 64 clients (etcd: JSON gateway)", cases.httpGet),
  ...speedAndCost("etcd API: puts/s, 64 callers", cases.etcdPut, 0.8),
  throughput("etcd API: puts/s, 256 callers", cases.etcdPut256, 0.8),
  throughput("etcd API: puts/s, 64 connections", cases.etcdPut64Connections, 0.8),
  ...speedAndCost("etcd API: gets/s, 64 callers", cases.etcdGet, 0.65),
  ...speedAndCost("etcd API: transactions of Kubernetes/s, 64 callers", cases.etcdTxn),
  ...speedAndCost("etcd API: watch events/s, 64 streams", cases.etcdWatch)
]

export const table = (measurements: ReadonlyArray<Measurement.Measurement>): string =>
  markdown(
    ["", "etcd", "before", "now", "before / etcd", "now / etcd", "budget", ""],
    rows.map((row) => {
      const of = (subject: string) => medianOf(measurements, row, subject)
      const [etcd, before, now] = [of("etcd"), of("before"), of("now")]
      return [
        row.title,
        ...[etcd, before, now].map((value) => format(value, row.decimals ?? 0)),
        ...[before, now].map((value) => format(value / etcd, 2)),
        ...limitCells(row, now / etcd)
      ]
    }),
    measurements
  )

/** A table, and below it the failed operations, which would make a throughput look better or worse than it is. */
export const markdown = (
  heading: ReadonlyArray<string>,
  body: ReadonlyArray<ReadonlyArray<string>>,
  measurements: ReadonlyArray<Measurement.Measurement>
): string => {
  const lines = [heading, heading.map(() => "---"), ...body].map((cells) =>
    `| ${cells.join(" | ")} |`.replaceAll("  ", " ")
  )
  const failures = measurements
    .filter((one) => (one.figures["failed"] ?? 0) > 0 && !isOf(cases.failover, one))
    .map(
      (one) =>
        `\n${one.figures["failed"]} operations failed: ${one.subject}, ${Measurement.describe(one.case)}, round ${one.round}.`
    )
  return [...lines, ...failures].join("\n")
}

export const isOf = (measured: Measurement.Case, one: Measurement.Measurement): boolean =>
  Measurement.describe(one.case) === Measurement.describe(measured)

const medianOf = (measurements: ReadonlyArray<Measurement.Measurement>, row: Row, subject: string): number =>
  Summary.medianOf(
    measurements.filter((one) => one.subject === subject && isOf(row.case, one)),
    row.figure
  )

const limitCells = ({ limit }: Row, ratio: number): ReadonlyArray<string> =>
  limit === undefined ? ["", ""] : [describe(limit), verdict(ratio, limit)]

export const format = (value: number, decimals: number): string =>
  Number.isFinite(value) ? Summary.grouped(value, decimals) : ""

const describe = (limit: Limit): string =>
  "atLeast" in limit ? `at least ${limit.atLeast}` : `at most ${limit.atMost}`

export const verdict = (ratio: number, limit: Limit): string => {
  if (!Number.isFinite(ratio)) return "not measured"
  const miss = "atLeast" in limit ? 1 - ratio / limit.atLeast : ratio / limit.atMost - 1
  return miss <= 0 ? "met" : `**missed by ${Math.max(1, Math.round(miss * 100))} %**`
}
