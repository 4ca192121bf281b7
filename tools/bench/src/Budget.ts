/**
 * The table that compares our key-value store with etcd. `pnpm bench compare` prints it, and `pnpm
 * docs:performance` writes it into docs/PERFORMANCE.md.
 *
 * Each row shows one figure of one case, and the ratio of our value to etcd's. The performance budget is the
 * set of limits that we have chosen for some of these ratios: `{ atLeast: 2.6 }` means "at least 2.6 times
 * etcd's value". A missed limit is marked in the table, and does not fail the benchmark.
 *
 * The measurements have up to three subjects: "now" is this checkout, "etcd" is etcd, and "before" is the
 * earlier checkout given with `--before`. `Measurement.ts` defines subject, case and figure.
 */
import * as Measurement from "./Measurement.ts"
import * as Runs from "./Runs.ts"

/**
 * The cases that `scenarios/Compare.ts` measures for the table. Recorded measurements are matched by these
 * fields, in this order, so a case that is changed must be measured again.
 *
 * - `clients` is the number of concurrent callers. They share one instance of the client library, unless
 *   `connections` spreads them over that many instances.
 * - `api` is the API through which our servers are called. Without it, they are called by our native client.
 * - `blow` is the signal that kills or freezes the leader in a failover.
 */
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

/** The cases with values of 2 to 50 KiB, which `scenarios/LargeValues.ts` measures. */
export const largeCases = [
  { api: "native", operation: "put", clients: 16, values: "large" },
  { api: "etcd", operation: "put", clients: 16, values: "large" }
] as const

interface Row {
  /** A title that starts with "…" continues that of the row above. */
  readonly title: string
  readonly case: Measurement.Case
  /** Selects the measurements in which our servers ran with these Node flags. */
  readonly nodeFlags?: string | undefined
  /** The name of the figure that the row shows, such as "perSecond". */
  readonly figure: string
  readonly decimals?: number
  /** The budget for the ratio of our figure to etcd's, if there is one. */
  readonly limit?: Runs.Limit
}

const throughputRow = (title: string, measured: Measurement.Case, limit?: Runs.Limit): Row => ({
  title,
  case: measured,
  figure: "perSecond",
  ...(limit !== undefined && { limit })
})

/** A row for the throughput, and one below it for the servers' CPU time per operation. */
const throughputAndCpuRows = (
  title: string,
  measured: Measurement.Case,
  limit?: Runs.Limit
): ReadonlyArray<Row> => [
  throughputRow(title, measured, limit),
  { title: "… server CPU time of each, µs", case: measured, figure: "serverCpuMicrosPerOp" }
]

/**
 * The servers' CPU time per operation in the first second of the warm-up. Use it only for the case that is
 * measured first on an API, because by the later cases V8 has already optimized that API's code.
 */
const coldCpuRow = (measured: Measurement.Case): Row => ({
  title: "… in the first second, µs",
  case: measured,
  figure: "coldCpuMicrosPerOp"
})

/** The rows that the table always has. Those for large values follow them; see `toLargeRows`. */
const fixedRows: ReadonlyArray<Row> = [
  throughputRow("puts/s, 1 client", cases.put1, { atLeast: 0.7 }),
  throughputRow("puts/s, 64 callers in one client", cases.put64, { atLeast: 2.6 }),
  throughputRow("puts/s, 256 callers in one client", cases.put256, { atLeast: 3.5 }),
  throughputRow("puts/s, 64 clients with a connection each", cases.put64Connections, { atLeast: 1.4 }),
  ...throughputAndCpuRows("linearizable reads/s, 64 callers", cases.get64, { atLeast: 4.5 }),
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
  coldCpuRow(cases.put64),
  { title: "CPU time of the client per put, µs", case: cases.put64, figure: "clientCpuMicrosPerOp" },
  {
    title: "RSS of three servers, 256 callers, MB",
    case: cases.put256,
    figure: "serverResidentMb",
    limit: { atMost: 1.7 }
  },
  { title: "CPU of an idle server, % of a core", case: cases.idle, figure: "cpuPercentOfACore", decimals: 1 },
  { title: "RSS of three idle servers, MB", case: cases.idle, figure: "serverResidentMb" },
  ...throughputAndCpuRows("HTTP puts/s, 64 clients (etcd: JSON gateway)", cases.httpPut),
  coldCpuRow(cases.httpPut),
  ...throughputAndCpuRows("HTTP gets/s, 64 clients (etcd: JSON gateway)", cases.httpGet),
  ...throughputAndCpuRows("etcd API: puts/s, 64 callers", cases.etcdPut, { atLeast: 0.8 }),
  coldCpuRow(cases.etcdPut),
  throughputRow("etcd API: puts/s, 256 callers", cases.etcdPut256, { atLeast: 0.8 }),
  throughputRow("etcd API: puts/s, 64 connections", cases.etcdPut64Connections, { atLeast: 0.8 }),
  ...throughputAndCpuRows("etcd API: gets/s, 64 callers", cases.etcdGet, { atLeast: 0.65 }),
  ...throughputAndCpuRows("etcd API: transactions of Kubernetes/s, 64 callers", cases.etcdTxn)
]

/** The rows for large values: one for each API and each set of Node flags with which it was measured. */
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

/**
 * Returns the measurements of one subject that belong to a row. Node flags do not apply to etcd, so rows that
 * differ only in their flags are compared with the same measurements of etcd.
 */
export const select = (
  measurements: ReadonlyArray<Measurement.Measurement>,
  subject: string,
  row: Pick<Row, "case" | "nodeFlags">
) =>
  Measurement.select(measurements, subject, row.case).filter(
    ({ nodeFlags }) => subject === "etcd" || nodeFlags === row.nodeFlags
  )

/**
 * Formats the table as Markdown. If an earlier checkout was measured, a last column has its ratio to etcd.
 */
export const table = (measurements: ReadonlyArray<Measurement.Measurement>): string => {
  const hasBefore = measurements.some(({ subject }) => subject === "before")
  const heading = [
    "",
    "effect-raft",
    "etcd",
    "ratio",
    "result",
    "budget",
    ...(hasBefore ? ["ratio before"] : [])
  ]

  const toCells = (row: Row) => {
    const { decimals, figure, limit, title } = row
    const ours = select(measurements, "now", row)
    const etcd = select(measurements, "etcd", row)
    const before = select(measurements, "before", row)
    const ratios = Runs.ratiosOf(ours, etcd, figure)
    // Every figure other than the throughput is a time or a use of resources.
    const better = figure === "perSecond" ? "higher" : "lower"
    return [
      title,
      Runs.format(Runs.medianOf(ours, figure), decimals),
      Runs.format(Runs.medianOf(etcd, figure), decimals),
      Runs.formatRange(ratios, 2),
      Runs.formatResult(ratios, better),
      limit === undefined ? "" : Runs.formatBudget(ratios, limit),
      ...(hasBefore ? [Runs.formatRange(Runs.ratiosOf(before, etcd, figure), 2)] : [])
    ]
  }

  const rows = [...fixedRows, ...toLargeRows(measurements)]
  // Failed operations are listed below the table, except those of a failover, where writes are expected to
  // fail.
  const withoutFailovers = measurements.filter((measurement) => !("blow" in measurement.case))
  return Runs.markdown(heading, rows.map(toCells), withoutFailovers)
}
