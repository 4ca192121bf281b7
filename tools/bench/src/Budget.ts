/**
 * The tables that compare our key-value store with etcd. `pnpm bench compare` prints them, and `pnpm
 * docs:performance` writes most of them into docs/PERFORMANCE.md. Each table covers one subject, and says
 * whether a higher or a lower figure is better in all its rows.
 *
 * Each row shows one figure of one case, and the ratio of our value to etcd's. The performance budget is the
 * set of limits that we have chosen for some of these ratios: `{ atLeast: 2.6 }` means "at least 2.6 times
 * etcd's value". A missed limit is marked in the table, and does not fail the benchmark.
 *
 * The measurements have up to three subjects: "now" is this checkout, "etcd" is etcd, and "before" is the
 * earlier checkout given with `--before`. Our CLI is also compared with "node", which is `node -e 0`.
 * `Measurement.ts` defines subject, case and figure.
 */
import * as Record from "effect/Record"
import * as Measurement from "./Measurement.ts"
import * as Runs from "./Runs.ts"

type Measurements = ReadonlyArray<Measurement.Measurement>

/** The size of the values in a case without `valueBytes`. */
export const usualValueBytes = 256
const tenfoldValues = { valueBytes: 10 * usualValueBytes }

/**
 * The cases that `scenarios/Compare.ts` measures for the tables. Recorded measurements are matched by these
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
  put64WithoutSessions: { operation: "put", clients: 64, exactlyOnce: "false" },
  put256: { operation: "put", clients: 256 },
  put64Connections: { operation: "put", clients: 64, connections: 64 },
  get64: { operation: "linearizable get", clients: 64 },
  failover: { blow: "kill -9", timing: "defaults" },
  frozenLeader: { blow: "SIGSTOP", timing: "defaults" },
  idle: { servers: 3 },
  httpPut: { api: "http", operation: "put", clients: 64 },
  httpPutTenfold: { api: "http", operation: "put", clients: 64, ...tenfoldValues },
  httpGet: { api: "http", operation: "linearizable get", clients: 64 },
  httpGetTenfold: { api: "http", operation: "linearizable get", clients: 64, ...tenfoldValues },
  etcdPut: { api: "etcd", operation: "put", clients: 64 },
  etcdPut256: { api: "etcd", operation: "put", clients: 256 },
  etcdPut64Connections: { api: "etcd", operation: "put", clients: 64, connections: 64 },
  etcdGet: { api: "etcd", operation: "linearizable get", clients: 64 },
  etcdTxn: { api: "etcd", operation: "kubernetes txn", clients: 64 },
  etcdTxnTenfold: { api: "etcd", operation: "kubernetes txn", clients: 64, ...tenfoldValues }
} as const

/** The cases with values of 2 to 50 KiB, which `scenarios/LargeValues.ts` measures. */
export const largeCases = [
  { api: "native", operation: "put", clients: 16, values: "large" },
  { api: "etcd", operation: "put", clients: 16, values: "large" }
] as const

/** The features that `scenarios/Features.ts` measures, each with a small size and one ten times as large. */
const featureSizes = {
  list: [10_000, 100_000],
  "lease renewals": [1000, 10_000],
  watches: [1000, 10_000],
  "cli delete": [1000, 10_000],
  "cli get": [usualValueBytes, tenfoldValues.valueBytes],
  lock: [50, 500]
} as const

export type Feature = keyof typeof featureSizes

export const featureCases: ReadonlyArray<{ readonly feature: Feature; readonly size: number }> =
  Record.toEntries(featureSizes).flatMap(([feature, sizes]) => sizes.map((size) => ({ feature, size })))

interface Row {
  /** A title that starts with "…" continues that of the row above. */
  readonly title: string
  readonly case: Measurement.Case
  /** The name of the figure that the row shows, such as "perSecond". */
  readonly figure: string
  readonly decimals?: number
  /** The subject with which ours is compared. Default: "etcd". */
  readonly baseline?: string
  /** The budget for the ratio of our figure to the baseline's, if there is one. */
  readonly limit?: Runs.Limit | undefined
  /** The case with a tenth of the size, for the row's growth. */
  readonly smaller?: Measurement.Case
}

const rateRow = (title: string, measured: Measurement.Case, limit?: Runs.Limit): Row => ({
  title,
  case: measured,
  figure: "perSecond",
  limit
})

const tenfoldTitle = `… with values of ${Runs.format(tenfoldValues.valueBytes)} bytes`
const httpLimit = { atLeast: 0.8, aim: 1.2 }

const nativeRateRows: ReadonlyArray<Row> = [
  rateRow("puts/s, 1 client", cases.put1, { atLeast: 0.7 }),
  rateRow("puts/s, 64 callers in one client", cases.put64, { atLeast: 2.6 }),
  rateRow("… with `exactlyOnce: false`", cases.put64WithoutSessions),
  rateRow("puts/s, 256 callers in one client", cases.put256, { atLeast: 3.5 }),
  rateRow("puts/s, 64 clients with a connection each", cases.put64Connections, { atLeast: 1.4 }),
  rateRow("linearizable reads/s, 64 callers", cases.get64, { atLeast: 4.5 })
]

/** The rates through HTTP and etcd's API. */
const otherRateRows: ReadonlyArray<Row> = [
  rateRow("HTTP puts/s, 64 clients (etcd: JSON gateway)", cases.httpPut, httpLimit),
  rateRow(tenfoldTitle, cases.httpPutTenfold),
  rateRow("HTTP gets/s, 64 clients (etcd: JSON gateway)", cases.httpGet, httpLimit),
  rateRow(tenfoldTitle, cases.httpGetTenfold),
  rateRow("etcd API: puts/s, 64 callers", cases.etcdPut, { atLeast: 0.8 }),
  rateRow("etcd API: puts/s, 256 callers", cases.etcdPut256, { atLeast: 0.8 }),
  rateRow("etcd API: puts/s, 64 connections", cases.etcdPut64Connections, { atLeast: 0.8 }),
  rateRow("etcd API: gets/s, 64 callers", cases.etcdGet, { atLeast: 0.65 }),
  rateRow("etcd API: transactions of Kubernetes/s, 64 callers", cases.etcdTxn, { atLeast: 0.62, aim: 0.8 }),
  rateRow(tenfoldTitle, cases.etcdTxnTenfold)
]

const cpuRow = (operation: string, measured: Measurement.Case): Row => ({
  title: `server CPU time per ${operation}, µs`,
  case: measured,
  figure: "serverCpuMicrosPerOp"
})

/**
 * The servers' CPU time per operation in the first second of the warm-up. Use it only for the case that is
 * measured first on an API, because by the later cases V8 has already optimized that API's code.
 */
const coldCpuRow = (measured: Measurement.Case): Row => ({
  title: "… in the first second, µs",
  case: measured,
  figure: "coldCpuMicrosPerOp"
})

const nativeCostRows: ReadonlyArray<Row> = [
  { title: "p50 of a put, 1 client, ms", case: cases.put1, figure: "p50Millis", decimals: 2 },
  {
    title: "p99 of a put, 64 callers, ms",
    case: cases.put64,
    figure: "p99Millis",
    decimals: 1,
    limit: { atMost: 0.6 }
  },
  { title: "CPU time of the client per put, µs", case: cases.put64, figure: "clientCpuMicrosPerOp" },
  cpuRow("put", cases.put64),
  coldCpuRow(cases.put64),
  cpuRow("linearizable read", cases.get64)
]

/** The CPU times through HTTP and etcd's API. */
const otherCostRows: ReadonlyArray<Row> = [
  cpuRow("HTTP put", cases.httpPut),
  coldCpuRow(cases.httpPut),
  cpuRow("HTTP get", cases.httpGet),
  cpuRow("put through etcd's API", cases.etcdPut),
  coldCpuRow(cases.etcdPut),
  cpuRow("get through etcd's API", cases.etcdGet),
  cpuRow("transaction of Kubernetes", cases.etcdTxn)
]

const failoverRows: ReadonlyArray<Row> = [
  {
    title: "`kill -9` of the leader to the next write, ms",
    case: cases.failover,
    figure: "longestGapMillis",
    limit: { atMost: 0.15 }
  },
  { title: "… and of a frozen leader, ms", case: cases.frozenLeader, figure: "longestGapMillis" }
]

const footprintRows: ReadonlyArray<Row> = [
  { title: "CPU of an idle server, % of a core", case: cases.idle, figure: "cpuPercentOfACore", decimals: 1 },
  { title: "RSS of three idle servers, MB", case: cases.idle, figure: "serverResidentMb" },
  { title: "… of it private memory, MB", case: cases.idle, figure: "serverPrivateMb" },
  {
    title: "RSS of three servers, 256 callers, MB",
    case: cases.put256,
    figure: "serverResidentMb",
    limit: { atMost: 1.7 }
  }
]

/** The budget for our cost at ten times the size, divided by that at the small size. */
const growthLimit = { atMost: 15, aim: 10 }

/**
 * The rows of a feature at its small and its large size. `describe` returns the title for a size, and `limit`
 * is the budget for the large one.
 */
const featureRows = (
  feature: Feature,
  describe: (size: string) => string,
  limit?: Runs.Limit
): ReadonlyArray<Row> => {
  const [small, large] = featureSizes[feature]
  const toRow = (size: number): Row => ({
    title: `${describe(Runs.format(size))}, ms`,
    case: { feature, size },
    figure: "cpuMillis"
  })
  return [toRow(small), { ...toRow(large), limit, smaller: { feature, size: small } }]
}

/** The row of a request with tenfold values. `otherCostRows` has the row with the usual ones. */
const tenfoldRow = (operation: string, smaller: Measurement.Case): Row => ({
  title: `${operation} of ${Runs.format(tenfoldValues.valueBytes)} bytes, µs`,
  case: { ...smaller, ...tenfoldValues },
  figure: "serverCpuMicrosPerOp",
  smaller
})

const growthRows: ReadonlyArray<Row> = [
  ...featureRows("list", (size) => `list ${size} keys`, { atMost: 3, aim: 1.5 }),
  ...featureRows("lease renewals", (size) => `renew ${size} leases`, { atMost: 7.5, aim: 4 }),
  ...featureRows("watches", (size) => `open ${size} watches`, { atMost: 5, aim: 2 }),
  ...featureRows("lock", (size) => `pass a lock through ${size} waiters`),
  ...featureRows("cli delete", (size) => `delete ${size} keys with the CLI`, { atMost: 5, aim: 2 })
]

const cliRows: ReadonlyArray<Row> = [
  ...featureRows("cli get", (size) => `the CLI's own time to get ${size} bytes`),
  {
    title: `the CLI's own time to get ${usualValueBytes} bytes, beside \`node -e 0\` instead of etcd, ms`,
    case: { feature: "cli get", size: usualValueBytes },
    figure: "cpuMillis",
    baseline: "node",
    limit: { atMost: 7.5, aim: 4 }
  }
]

const requestGrowthRows: ReadonlyArray<Row> = [
  tenfoldRow("HTTP put", cases.httpPut),
  tenfoldRow("HTTP get", cases.httpGet),
  tenfoldRow("transaction of Kubernetes", cases.etcdTxn)
]

const largeRows: ReadonlyArray<Row> = largeCases.map((measured) => ({
  title: `puts of 2–50 KiB per second, ${measured.clients} callers${measured.api === "etcd" ? " through etcd's API" : ""}`,
  case: measured,
  figure: "perSecond"
}))

/** Returns each table for which there are measurements, as Markdown, by its name. */
export const formatTables = (measurements: Measurements): Readonly<Record<string, string>> => {
  const tables = {
    "etcd native rates": { better: "higher", rows: nativeRateRows },
    "etcd native costs": { better: "lower", rows: nativeCostRows },
    "etcd other rates": { better: "higher", rows: otherRateRows },
    "etcd other costs": { better: "lower", rows: otherCostRows },
    "etcd request growth": { better: "lower", rows: requestGrowthRows },
    "etcd large values": { better: "higher", rows: largeRows },
    "etcd failover": { better: "lower", rows: failoverRows },
    "etcd footprint": { better: "lower", rows: footprintRows },
    "etcd growth": { better: "lower", rows: growthRows },
    "etcd CLI": { better: "lower", rows: cliRows }
  } as const
  const formatted: Record<string, string> = {}
  for (const [name, { better, rows }] of Object.entries(tables)) {
    const measuredRows = rows.filter((row) =>
      Measurement.select(measurements, "now", row.case).some(({ figures }) => row.figure in figures)
    )
    if (measuredRows.length > 0) formatted[name] = formatTable(measurements, measuredRows, better)
  }
  return formatted
}

/**
 * Formats one table. If a row has a smaller case, there are columns for the growth. If an earlier checkout
 * was measured, a last column has its ratio to etcd.
 */
const formatTable = (
  measurements: Measurements,
  rows: ReadonlyArray<Row>,
  better: "higher" | "lower"
): string => {
  const hasGrowth = rows.some(({ smaller }) => smaller !== undefined)
  const hasBefore = measurements.some(({ subject }) => subject === "before")
  const heading = [
    `${better} is better`,
    "effect-raft",
    "etcd",
    "ratio",
    "result",
    "budget",
    ...(hasGrowth ? ["growth", "budget for growth"] : []),
    ...(hasBefore ? ["ratio before"] : [])
  ]

  const toCells = (row: Row) => {
    const { baseline = "etcd", decimals, figure, limit, smaller, title } = row
    const ours = Measurement.select(measurements, "now", row.case)
    const theirs = Measurement.select(measurements, baseline, row.case)
    const before = Measurement.select(measurements, "before", row.case)
    const ratios = Runs.ratiosOf(ours, theirs, figure)
    const growths =
      smaller === undefined
        ? []
        : Runs.ratiosOf(ours, Measurement.select(measurements, "now", smaller), figure)
    const growthCells = [
      Runs.formatRange(growths, 1),
      smaller === undefined ? "" : Runs.formatBudgetAndAim(growths, growthLimit)
    ]
    return [
      title,
      Runs.format(Runs.medianOf(ours, figure), decimals),
      Runs.format(Runs.medianOf(theirs, figure), decimals),
      Runs.formatRange(ratios, 2),
      Runs.formatResult(ratios, better),
      limit === undefined ? "" : Runs.formatBudgetAndAim(ratios, limit),
      ...(hasGrowth ? growthCells : []),
      ...(hasBefore ? [Runs.formatRange(Runs.ratiosOf(before, theirs, figure), 2)] : [])
    ]
  }

  // The failed operations of the table's cases are listed below it, except those of a failover, where writes
  // are expected to fail.
  const shownCases = new Set(rows.map((row) => Measurement.describe(row.case)))
  const withoutFailovers = measurements.filter(
    (measurement) => shownCases.has(Measurement.describe(measurement.case)) && !("blow" in measurement.case)
  )
  return Runs.markdown(heading, rows.map(toCells), withoutFailovers)
}
