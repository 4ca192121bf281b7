/**
 * Formats the measurements of `pnpm bench postgres` as Markdown tables. The benchmark prints them, and
 * `publish/Published.ts` puts most of them into `docs/PERFORMANCE.md`, where you can see what they look
 * like.
 *
 * A `Measurement` has the figures of one _round_, for one _subject_ (the system that is measured) and one
 * _case_ (such as an operation with a number of clients). A _run_ starts its own servers and has several
 * rounds, whose median is the run's value (see `Runs.ts`). Unless a table says otherwise below, a cell shows
 * the median of the runs, or their range from the lowest to the highest. Elections are summed instead,
 * because a median would hide a single one.
 *
 * A table that passes its rounds to `Runs.markdown` also lists their failed operations below it.
 */
import { sumAll } from "effect/Number"
import { describe, type Measurement, select } from "../Measurement.ts"
import * as Runs from "../Runs.ts"
import * as Lanes from "./Lanes.ts"
import * as Live from "./Live.ts"
import * as Operations from "./Operations.ts"
import * as WorkflowReport from "./WorkflowReport.ts"

type Rounds = ReadonlyArray<Measurement>

/** The names under which measurements are recorded. `stored` is PostgreSQL with stored functions. */
export const subjects = { ours: "effect-raft", postgres: "PostgreSQL", stored: "stored function" }

/** Returns each table for which there are measurements, by its name. */
export const formatTables = (all: Rounds): Readonly<Record<string, string>> => {
  const formatted: Record<string, string> = {}
  for (const { format, includes, name } of tables) {
    const rounds = all.filter(includes)
    if (rounds.length > 0) formatted[name] = format(rounds)
  }
  return formatted
}

const formatMedian = (rounds: Rounds, figure: string, decimals = 0) =>
  Runs.format(Runs.medianOf(rounds, figure), decimals)

const formatElections = (rounds: Rounds) =>
  `${sumAll(rounds.map(({ figures }) => figures["elections"] ?? 0))}`

const ratioHeadings = ["ratio", "result", "budget"]

/**
 * The cells below `ratioHeadings`, given one ratio for each run: their range, whether effect-raft wins or
 * loses, and whether it meets the target.
 */
const formatRatioCells = (ratios: ReadonlyArray<number>, target: Operations.Target) => [
  Runs.formatRange(ratios, 2),
  Runs.formatResult(ratios, "lower"),
  Runs.formatBudgetAndAim(ratios, target)
]

/** Returns a pair for each case: its description, and its rounds. */
const groupByCase = (all: Rounds) => Array.from(Map.groupBy(all, (round) => describe(round.case)))

/** A row that compares effect-raft's rounds of one load with PostgreSQL's. */
interface Comparison {
  readonly title: string
  readonly clients: number
  readonly ours: Rounds
  readonly theirs: Rounds
  readonly target: Operations.Target
}

/**
 * Returns a comparison for each load that was measured, and a second one if PostgreSQL has also run that load
 * as a stored function.
 */
const listComparisons = (all: Rounds): ReadonlyArray<Comparison> => {
  const comparisons: Array<Comparison> = []
  for (const load of Operations.loads) {
    const { clients, operation } = load.case
    const ours = select(all, subjects.ours, load.case)
    const plain = select(all, subjects.postgres, load.case)
    comparisons.push({ title: operation, clients, ours, theirs: plain, target: load.target })
    if (load.storedTarget !== undefined) {
      const stored = select(all, subjects.stored, load.case)
      const title = `${operation}, ${subjects.stored}`
      comparisons.push({ title, clients, ours, theirs: stored, target: load.storedTarget })
    }
  }
  return comparisons.filter(({ theirs }) => theirs.length > 0)
}

/** The medians of both sides in one cell, such as "1,061 / 761". */
const formatBothMedians = ({ ours, theirs }: Comparison, figure: string, decimals?: number) =>
  `${formatMedian(ours, figure, decimals)} / ${formatMedian(theirs, figure, decimals)}`

/** The loads after their warm-up. The ratio is that of the CPU time for one operation. */
const formatLoads = (all: Rounds) =>
  Runs.markdown(
    ["effect-raft / PostgreSQL", "callers", "per second", "p99 ms", "CPU µs", ...ratioHeadings],
    listComparisons(all).map((row) => [
      row.title,
      `${row.clients}`,
      formatBothMedians(row, "perSecond"),
      formatBothMedians(row, "p99Millis", 1),
      formatBothMedians(row, "serverCpuMicrosPerOp"),
      ...formatRatioCells(Runs.ratiosOf(row.ours, row.theirs, "serverCpuMicrosPerOp"), row.target)
    ]),
    all
  )

/** The same loads in their first second, and how long their warm-up has taken (see `WarmUp.ts`). */
const formatWarmUps = (all: Rounds) =>
  Runs.markdown(
    ["effect-raft / PostgreSQL", "callers", "CPU µs in the first second", "ratio", "warm-up, s"],
    listComparisons(all).map((row) => [
      row.title,
      `${row.clients}`,
      formatBothMedians(row, "coldCpuMicrosPerOp"),
      Runs.formatRange(Runs.ratiosOf(row.ours, row.theirs, "coldCpuMicrosPerOp"), 2),
      Runs.formatRange(Runs.valuesOf(row.ours, "warmUpSeconds"))
    ])
  )

const formatRestart = (all: Rounds) => {
  const ours = select(all, subjects.ours, Operations.restart.case)
  const theirs = select(all, subjects.postgres, Operations.restart.case)
  const row = [
    "restart to the first write, ms",
    formatMedian(ours, "restartMillis"),
    formatMedian(theirs, "restartMillis"),
    ...formatRatioCells(Runs.ratiosOf(ours, theirs, "restartMillis"), Operations.restart.target)
  ]
  return Runs.markdown(["", subjects.ours, subjects.postgres, ...ratioHeadings], [row], all)
}

/**
 * The figures of `Live.measureWrites`, with a row for each number of live queries. The ratio compares the
 * median latency of a write with that in the baseline, which is the row without live queries.
 */
const formatLiveWrites = (all: Rounds) => {
  const baseline = all.filter((round) => round.case["subscribers"] === 0)
  const rows = groupByCase(all).map(([, rounds]) => {
    const subscribers = Number(rounds[0]!.case["subscribers"])
    const ratios = Runs.ratiosOf(rounds, baseline, "p50Millis")
    const ratioAndBudget =
      subscribers === 0 ? ["", ""] : [Runs.formatRange(ratios, 2), Runs.formatBudget(ratios, Live.target)]
    return [
      Runs.format(subscribers),
      formatMedian(rounds, "p50Millis", 1),
      ...ratioAndBudget,
      formatMedian(rounds, "p99Millis", 1),
      formatMedian(rounds, "serverCpuMicrosPerOp"),
      formatMedian(rounds, "eventP50Millis", 1),
      formatMedian(rounds, "eventP99Millis", 1),
      formatMedian(rounds, "kilobytesPerSubscription"),
      formatElections(rounds)
    ]
  })
  const writeHeadings = ["write p50 ms", "ratio", "budget", "write p99 ms", "CPU µs"]
  const subscriberHeadings = ["event p50 ms", "event p99 ms", "heap kB per socket"]
  return Runs.markdown(["live queries", ...writeHeadings, ...subscriberHeadings, "elections"], rows, all)
}

/**
 * The _bursts_, which are the fan-out and the reconnect of `Live.ts`. The longest block of the leader's event
 * loop is the maximum of all rounds.
 */
const formatBursts = (all: Rounds) =>
  Runs.markdown(
    ["at the leader", "rounds", "all answered, ms", "retries", "longest block, CPU ms", "elections"],
    groupByCase(all).map(([description, rounds]) => [
      description,
      `${rounds.length}`,
      Runs.formatRange(Runs.valuesOf(rounds, "allAnsweredMillis")),
      formatMedian(rounds, "retries"),
      Runs.format(Math.max(...rounds.map(({ figures }) => figures["blockCpuMillis"]!))),
      formatElections(rounds)
    ]),
    all
  )

/** A row of the comparison with pg-boss (see `Lanes.ts`). */
interface LanesRow {
  readonly title: string
  readonly figure: string
  readonly limit?: Runs.Limit
}

/** Returns the format of a table for one case of `Lanes.ts`. */
const formatLanes = (better: "lower" | "higher", rows: ReadonlyArray<LanesRow>) => (all: Rounds) => {
  const ours = all.filter(({ subject }) => subject === Lanes.subjects.ours)
  const theirs = all.filter(({ subject }) => subject === Lanes.subjects.theirs)
  return Runs.markdown(
    [`${better} is better`, Lanes.subjects.ours, Lanes.subjects.theirs, ...ratioHeadings],
    rows.map(({ figure, limit, title }) => {
      const ratios = Runs.ratiosOf(ours, theirs, figure)
      return [
        title,
        formatMedian(ours, figure),
        formatMedian(theirs, figure),
        Runs.formatRange(ratios, 2),
        Runs.formatResult(ratios, better),
        limit === undefined ? "" : Runs.formatBudgetAndAim(ratios, limit)
      ]
    })
  )
}

interface Table {
  /** A page of the docs marks the table's location with `<!-- measured: NAME -->`. */
  readonly name: string
  readonly includes: (round: Measurement) => boolean
  /** Gets only the rounds that the table includes. */
  readonly format: (rounds: Rounds) => string
}

const tables: ReadonlyArray<Table> = [
  { name: "loads", includes: (round) => "clients" in round.case, format: formatLoads },
  { name: "warm-ups", includes: (round) => "coldCpuMicrosPerOp" in round.figures, format: formatWarmUps },
  {
    name: "restart",
    includes: (round) => describe(round.case) === describe(Operations.restart.case),
    format: formatRestart
  },
  { name: "live writes", includes: (round) => round.case["live"] === "writes", format: formatLiveWrites },
  {
    name: "live bursts",
    includes: (round) => "live" in round.case && round.case["live"] !== "writes",
    format: formatBursts
  },
  {
    name: "lane waits",
    includes: (round) => describe(round.case) === describe(Lanes.quietTenant),
    format: formatLanes("lower", [
      { title: "quiet tenant's median wait, ms", figure: "p50Millis", limit: { atMost: 1, aim: 0.5 } },
      { title: "… longest wait, ms", figure: "maxMillis" }
    ])
  },
  {
    name: "lane rates",
    includes: (round) => describe(round.case) === describe(Lanes.throughput),
    format: formatLanes("higher", [
      {
        title: `jobs/s, ${Runs.format(Lanes.throughput.tenants)} lanes`,
        figure: "perSecond",
        limit: { atLeast: 1, aim: 2 }
      }
    ])
  },
  ...WorkflowReport.tables
]
