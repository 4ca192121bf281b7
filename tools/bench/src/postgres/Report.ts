/**
 * The Markdown tables of `pnpm bench postgres`. Figures are medians of the runs, but elections are their sum.
 */
import { sumAll } from "effect/Number"
import { describe, type Measurement, select } from "../Measurement.ts"
import * as Runs from "../Runs.ts"
import * as Live from "./Live.ts"
import * as Operations from "./Operations.ts"

type Rounds = ReadonlyArray<Measurement>

export const subjects = { ours: "effect-raft", postgres: "PostgreSQL", stored: "stored function" }

const formatMedian = (rounds: Rounds, figure: string, decimals = 0) =>
  Runs.format(Runs.medianOf(rounds, figure), decimals)

const countElections = (rounds: Rounds) => `${sumAll(rounds.map(({ figures }) => figures["elections"] ?? 0))}`

const ratioHeading = ["ratio", "result", "budget"]

const formatRatio = (ratios: ReadonlyArray<number>, target: Operations.Target) => [
  Runs.formatRange(ratios, 2),
  Runs.formatResult(ratios, "lower"),
  `${Runs.formatVerdict(ratios, target)} (aim ${target.aim})`
]

const groupByCase = (all: Rounds) => Array.from(Map.groupBy(all, (one) => describe(one.case)))

/** Each load against each of PostgreSQL's ways to run it. */
const listPairs = (all: Rounds) =>
  Operations.loads
    .flatMap(({ storedTarget, target, ...load }) => {
      const { clients, operation } = load.case
      const toPair = (title: string, subject: string, budget: Operations.Target) => {
        const [ours, theirs] = [select(all, subjects.ours, load.case), select(all, subject, load.case)]
        const formatBoth = (figure: string, decimals?: number) =>
          `${formatMedian(ours, figure, decimals)} / ${formatMedian(theirs, figure, decimals)}`
        return { labels: [title, `${clients}`], ours, theirs, budget, formatBoth }
      }
      return [
        toPair(operation, subjects.postgres, target),
        ...(storedTarget ? [toPair(`${operation}, ${subjects.stored}`, subjects.stored, storedTarget)] : [])
      ]
    })
    .filter(({ theirs }) => theirs.length > 0)

const formatLoads = (all: Rounds) =>
  Runs.markdown(
    ["effect-raft / PostgreSQL", "callers", "per second", "p99 ms", "CPU µs", ...ratioHeading],
    listPairs(all).map(({ budget, formatBoth, labels, ours, theirs }) => [
      ...labels,
      formatBoth("perSecond"),
      formatBoth("p99Millis", 1),
      formatBoth("serverCpuMicrosPerOp"),
      ...formatRatio(Runs.ratiosOf(ours, theirs, "serverCpuMicrosPerOp"), budget)
    ]),
    all
  )

const formatWarmUps = (all: Rounds) =>
  Runs.markdown(
    ["effect-raft / PostgreSQL", "callers", "CPU µs in the first second", "ratio", "warm-up, s"],
    listPairs(all).map(({ formatBoth, labels, ours, theirs }) => [
      ...labels,
      formatBoth("coldCpuMicrosPerOp"),
      Runs.formatRange(Runs.ratiosOf(ours, theirs, "coldCpuMicrosPerOp"), 2),
      Runs.formatRange(Runs.valuesOf(ours, "warmUpSeconds"))
    ])
  )

const formatRestart = (all: Rounds) => {
  const ours = select(all, subjects.ours, Operations.restart.case)
  const theirs = select(all, subjects.postgres, Operations.restart.case)
  const row = [
    "restart to the first write, ms",
    formatMedian(ours, "restartMillis"),
    formatMedian(theirs, "restartMillis"),
    ...formatRatio(Runs.ratiosOf(ours, theirs, "restartMillis"), Operations.restart.target)
  ]
  return Runs.markdown(["", subjects.ours, subjects.postgres, ...ratioHeading], [row], all)
}

const formatLiveWrites = (all: Rounds) => {
  const baseline = all.filter((one) => one.case["subscribers"] === 0)
  const rows = groupByCase(all).map(([, rounds]) => {
    const ratios = Runs.ratiosOf(rounds, baseline, "p50Millis")
    return [
      Runs.format(Number(rounds[0]!.case["subscribers"])),
      formatMedian(rounds, "p50Millis", 1),
      ...(rounds[0] === baseline[0]
        ? ["", ""]
        : [Runs.formatRange(ratios, 2), Runs.formatVerdict(ratios, Live.target)]),
      formatMedian(rounds, "p99Millis", 1),
      formatMedian(rounds, "serverCpuMicrosPerOp"),
      formatMedian(rounds, "eventP50Millis", 1),
      formatMedian(rounds, "eventP99Millis", 1),
      formatMedian(rounds, "kilobytesPerSubscription"),
      countElections(rounds)
    ]
  })
  const ofWrites = ["write p50 ms", "ratio", "budget", "write p99 ms", "CPU µs"]
  const ofSubscribers = ["event p50 ms", "event p99 ms", "heap kB per socket"]
  return Runs.markdown(["live queries", ...ofWrites, ...ofSubscribers, "elections"], rows, all)
}

const formatBursts = (all: Rounds) =>
  Runs.markdown(
    [
      "at the leader",
      "rounds",
      "all answered, ms",
      "retries",
      "longest block, CPU ms",
      "elections (budget 0)"
    ],
    groupByCase(all).map(([name, rounds]) => [
      name,
      `${rounds.length}`,
      Runs.formatRange(Runs.valuesOf(rounds, "allAnsweredMillis")),
      formatMedian(rounds, "retries"),
      Runs.format(Math.max(...rounds.map(({ figures }) => figures["blockCpuMillis"]!))),
      countElections(rounds)
    ]),
    all
  )

const isRestart = (one: Measurement) => describe(one.case) === describe(Operations.restart.case)

const tables = {
  loads: [formatLoads, (one) => "clients" in one.case],
  "warm-ups": [formatWarmUps, (one) => "coldCpuMicrosPerOp" in one.figures],
  restart: [formatRestart, isRestart],
  "live writes": [formatLiveWrites, (one) => one.case["live"] === "writes"],
  "live bursts": [formatBursts, (one) => "live" in one.case && one.case["live"] !== "writes"]
} satisfies Record<string, readonly [(all: Rounds) => string, (one: Measurement) => boolean]>

/** The tables for which there are measurements, by their names. */
export const formatTables = (all: Rounds): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Object.entries(tables).flatMap(([name, [format, belongs]]) =>
      all.some(belongs) ? [[name, format(all.filter(belongs))]] : []
    )
  )
