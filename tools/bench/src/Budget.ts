/**
 * The performance budget: its rows with their limits, and the Markdown table of its runs for
 * docs/PERFORMANCE.md.
 */
import * as Measurement from "./Measurement.ts"
import * as Runs from "./Runs.ts"

/** The cases that the rows refer to. */
export const cases = {
  put1: { operation: "put", clients: 1 },
  put64: { operation: "put", clients: 64 },
  put256: { operation: "put", clients: 256 },
  put64Connections: { operation: "put", clients: 64, connections: 64 },
  get64: { operation: "linearizable get", clients: 64 },
  failover: { blow: "kill -9", timing: "defaults" },
  frozenLeader: { blow: "SIGSTOP", timing: "defaults" },
  idle: { servers: 3 },
  httpPut: { api: "http", operation: "put", clients: 64 },
  httpGet: { api: "http", operation: "linearizable get", clients: 64 },
  etcdPut: { api: "etcd", operation: "put", clients: 64 },
  etcdPut256: { api: "etcd", operation: "put", clients: 256 },
  etcdPut64Connections: { api: "etcd", operation: "put", clients: 64, connections: 64 },
  etcdGet: { api: "etcd", operation: "linearizable get", clients: 64 },
  etcdTxn: { api: "etcd", operation: "kubernetes txn", clients: 64 }
} as const

export const largeCases = [
  { api: "native", operation: "put", clients: 16, values: "large" },
  { api: "etcd", operation: "put", clients: 16, values: "large" }
] as const

interface Row {
  readonly title: string
  readonly case: Measurement.Case
  readonly nodeFlags?: string | undefined
  readonly figure: string
  readonly decimals?: number
  readonly limit?: Runs.Limit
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

/** Only for the first load of an API, because later ones find its code warm. */
const coldCost = (measured: Measurement.Case): Row => ({
  title: "… in the first second, µs",
  case: measured,
  figure: "coldCpuMicrosPerOp"
})

const rows: ReadonlyArray<Row> = [
  throughput("puts/s, 1 client", cases.put1, 0.7),
  throughput("puts/s, 64 callers in one client", cases.put64, 2.6),
  throughput("puts/s, 256 callers in one client", cases.put256, 3.5),
  throughput("puts/s, 64 clients with a connection each", cases.put64Connections, 1.4),
  ...speedAndCost("linearizable reads/s, 64 callers", cases.get64, 4.5),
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
  { title: "… and of a frozen leader, ms", case: cases.frozenLeader, figure: "longestGapMillis" },
  { title: "p50 of a put, 1 client, ms", case: cases.put1, figure: "p50Millis", decimals: 2 },
  { title: "server CPU time per put, 64 callers, µs", case: cases.put64, figure: "serverCpuMicrosPerOp" },
  coldCost(cases.put64),
  { title: "CPU time of the client per put, µs", case: cases.put64, figure: "clientCpuMicrosPerOp" },
  {
    title: "RSS of three servers, 256 callers, MB",
    case: cases.put256,
    figure: "serverResidentMb",
    limit: { atMost: 1.7 }
  },
  { title: "CPU of an idle server, % of a core", case: cases.idle, figure: "cpuPercentOfACore", decimals: 1 },
  { title: "RSS of three idle servers, MB", case: cases.idle, figure: "serverResidentMb" },
  ...speedAndCost("HTTP puts/s, 64 clients (etcd: JSON gateway)", cases.httpPut),
  coldCost(cases.httpPut),
  ...speedAndCost("HTTP gets/s, 64 clients (etcd: JSON gateway)", cases.httpGet),
  ...speedAndCost("etcd API: puts/s, 64 callers", cases.etcdPut, 0.8),
  coldCost(cases.etcdPut),
  throughput("etcd API: puts/s, 256 callers", cases.etcdPut256, 0.8),
  throughput("etcd API: puts/s, 64 connections", cases.etcdPut64Connections, 0.8),
  ...speedAndCost("etcd API: gets/s, 64 callers", cases.etcdGet, 0.65),
  ...speedAndCost("etcd API: transactions of Kubernetes/s, 64 callers", cases.etcdTxn)
]

/** A row for each API and each set of flags with which it was measured. */
export const toLargeRows = (measurements: ReadonlyArray<Measurement.Measurement>): ReadonlyArray<Row> =>
  largeCases.flatMap((measured) => {
    const flagSets = new Set(
      Measurement.select(measurements, "now", measured).map(({ nodeFlags }) => nodeFlags)
    )
    const callers = `${measured.clients} callers${measured.api === "etcd" ? " through etcd's API" : ""}`
    return Array.from(flagSets, (nodeFlags) => ({
      title: `puts of 2–50 KiB per second, ${callers}${nodeFlags ? `, with \`${nodeFlags}\`` : ""}`,
      case: measured,
      nodeFlags,
      figure: "perSecond"
    }))
  })

/** The measurements of one subject in a row. Rows that differ only in their flags share those of etcd. */
export const select = (
  measurements: ReadonlyArray<Measurement.Measurement>,
  subject: string,
  row: Pick<Row, "case" | "nodeFlags">
) =>
  Measurement.select(measurements, subject, row.case).filter(
    ({ nodeFlags }) => subject === "etcd" || nodeFlags === row.nodeFlags
  )

export const table = (measurements: ReadonlyArray<Measurement.Measurement>): string => {
  const hasBefore = measurements.some(({ subject }) => subject === "before")
  const toCells = ({ decimals, figure, limit, title, ...row }: Row) => {
    const of = (subject: string) => select(measurements, subject, row)
    const toRatios = (subject: string) => Runs.ratiosOf(of(subject), of("etcd"), figure)
    return [
      title,
      ...["now", "etcd"].map((subject) => Runs.format(Runs.medianOf(of(subject), figure), decimals)),
      Runs.formatRange(toRatios("now"), 2),
      Runs.formatResult(toRatios("now"), figure === "perSecond" ? "higher" : "lower"),
      limit === undefined ? "" : Runs.formatVerdict(toRatios("now"), limit),
      ...(hasBefore ? [Runs.formatRange(toRatios("before"), 2)] : [])
    ]
  }
  return Runs.markdown(
    ["", "effect-raft", "etcd", "ratio", "result", "budget", ...(hasBefore ? ["ratio before"] : [])],
    [...rows, ...toLargeRows(measurements)].map(toCells),
    // Writes are expected to fail during a failover.
    measurements.filter((one) => !("blow" in one.case))
  )
}
