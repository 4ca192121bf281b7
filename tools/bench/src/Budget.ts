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
  inMemory: { inFlight: 256 }
} as const

/** Bounds the ratio of our median to etcd's. */
type Limit = { readonly atLeast: number } | { readonly atMost: number }

export interface Row {
  readonly title: string
  readonly case: Measurement.Case
  readonly figure: string
  readonly decimals?: number
  readonly limit?: Limit
  /** "effect-raft" by default. */
  readonly subject?: string
}

const throughput = (title: string, measured: Measurement.Case, atLeast: number): Row => ({
  title,
  case: measured,
  figure: "perSecond",
  limit: { atLeast }
})

export const rows: ReadonlyArray<Row> = [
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
  {
    title: "puts/s over HTTP, 64 callers (etcd: gRPC)",
    case: cases.put64,
    figure: "perSecond",
    subject: "effect-raft over HTTP"
  },
  {
    title: "commits/s in memory, 256 in flight",
    case: cases.inMemory,
    figure: "perSecond",
    subject: "sent once"
  }
]

export const table = (measurements: ReadonlyArray<Measurement.Measurement>): string =>
  markdown(
    ["", "effect-raft", "etcd", "ratio", "budget", ""],
    rows.map((row) => cellsOf(row, measurements)),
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

const isOf = (measured: Measurement.Case, one: Measurement.Measurement): boolean =>
  Measurement.describe(one.case) === Measurement.describe(measured)

export const medianOf = (
  measurements: ReadonlyArray<Measurement.Measurement>,
  row: Row,
  subject: string
): number =>
  Summary.medianOf(
    measurements.filter((one) => one.subject === subject && isOf(row.case, one)),
    row.figure
  )

const cellsOf = (row: Row, measurements: ReadonlyArray<Measurement.Measurement>): ReadonlyArray<string> => {
  const ours = medianOf(measurements, row, row.subject ?? "effect-raft")
  const etcd = medianOf(measurements, row, "etcd")
  const ratio = ours / etcd
  return [
    row.title,
    format(ours, row.decimals ?? 0),
    format(etcd, row.decimals ?? 0),
    format(ratio, 2),
    ...limitCells(row, ratio)
  ]
}

export const limitCells = ({ limit }: Row, ratio: number): ReadonlyArray<string> =>
  limit === undefined ? ["", ""] : [describe(limit), verdict(ratio, limit)]

export const format = (value: number, decimals: number): string =>
  Number.isFinite(value) ? Summary.grouped(value, decimals) : ""

const describe = (limit: Limit): string =>
  "atLeast" in limit ? `at least ${limit.atLeast}` : `at most ${limit.atMost}`

const verdict = (ratio: number, limit: Limit): string => {
  if (!Number.isFinite(ratio)) return "not measured"
  const miss = "atLeast" in limit ? 1 - ratio / limit.atLeast : ratio / limit.atMost - 1
  return miss <= 0 ? "met" : `**missed by ${Math.max(1, Math.round(miss * 100))} %**`
}
