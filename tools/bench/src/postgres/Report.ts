/** The Markdown tables of `pnpm bench postgres`. Figures are medians over the rounds, but elections are their sum. */
import { sumAll } from "effect/Number"
import { format, isOf, markdown, verdict } from "../Budget.ts"
import { type Case, describe, type Measurement } from "../Measurement.ts"
import { medianOf } from "../Summary.ts"
import * as Live from "./Live.ts"
import * as Operations from "./Operations.ts"

type Rounds = ReadonlyArray<Measurement>

export const subjects = { ours: "effect-raft", postgres: "PostgreSQL", stored: "stored function" }

const select = (all: Rounds, measured: Case, subject: string): Rounds =>
  all.filter((one) => one.subject === subject && isOf(measured, one))

const formatMedian = (rounds: Rounds, figure: string, decimals = 0) =>
  format(medianOf(rounds, figure), decimals)

const countElections = (rounds: Rounds) => `${sumAll(rounds.map(({ figures }) => figures["elections"] ?? 0))}`

const ratioHeading = ["ratio", "at most", "aim", "budget"]

const formatRatio = (rounds: Rounds, baseline: Rounds, figure: string, target: Operations.Target) => {
  const ratio = medianOf(rounds, figure) / medianOf(baseline, figure)
  return [format(ratio, 2), `${target.atMost}`, `${target.aim}`, verdict(ratio, target)]
}

const groupByCase = (all: Rounds) => Array.from(Map.groupBy(all, (one) => describe(one.case)))

const formatLoads = (all: Rounds) => {
  const toRows = (measured: Operations.Load["case"], subject: string, target?: Operations.Target) => {
    const ours = select(all, measured, subjects.ours)
    const theirs = select(all, measured, subject)
    if (target === undefined || theirs.length === 0) return []
    const formatBoth = (figure: string, decimals?: number) =>
      `${formatMedian(ours, figure, decimals)} / ${formatMedian(theirs, figure, decimals)}`
    return [
      [
        subject === subjects.stored ? `${measured.operation}, ${subject}` : measured.operation,
        `${measured.clients}`,
        formatBoth("perSecond"),
        formatBoth("p50Millis", 1),
        formatBoth("p99Millis", 1),
        formatBoth("serverCpuMicrosPerOp"),
        ...formatRatio(ours, theirs, "serverCpuMicrosPerOp", target)
      ]
    ]
  }
  return markdown(
    ["effect-raft / PostgreSQL", "clients", "per second", "p50 ms", "p99 ms", "CPU µs", ...ratioHeading],
    Operations.loads.flatMap((load) => [
      ...toRows(load.case, subjects.postgres, load.target),
      ...toRows(load.case, subjects.stored, load.storedTarget)
    ]),
    all
  )
}

const formatRestart = (all: Rounds) => {
  const ours = select(all, Operations.restart.case, subjects.ours)
  const theirs = select(all, Operations.restart.case, subjects.postgres)
  const row = [
    "restart to the first write, ms",
    formatMedian(ours, "restartMillis"),
    formatMedian(theirs, "restartMillis"),
    ...formatRatio(ours, theirs, "restartMillis", Operations.restart.target)
  ]
  return markdown(["", subjects.ours, subjects.postgres, ...ratioHeading], [row], all)
}

const formatLiveWrites = (all: Rounds) => {
  const baseline = all.filter((one) => one.case["subscribers"] === 0)
  const rows = groupByCase(all).map(([name, rounds]) => [
    name,
    formatMedian(rounds, "p50Millis", 1),
    ...(rounds[0] === baseline[0]
      ? ratioHeading.map(() => "")
      : formatRatio(rounds, baseline, "p50Millis", Live.target)),
    formatMedian(rounds, "p99Millis", 1),
    formatMedian(rounds, "serverCpuMicrosPerOp"),
    formatMedian(rounds, "eventP50Millis", 1),
    formatMedian(rounds, "eventP99Millis", 1),
    formatMedian(rounds, "kilobytesPerSubscription", 1),
    countElections(rounds)
  ])
  const ofWrites = ["write p50 ms", ...ratioHeading, "write p99 ms", "CPU µs"]
  const ofSubscribers = ["event p50 ms", "event p99 ms", "heap kB per subscription with its socket"]
  return markdown(["", ...ofWrites, ...ofSubscribers, "elections"], rows, all)
}

const formatBursts = (all: Rounds) =>
  markdown(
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
      formatMedian(rounds, "allAnsweredMillis"),
      formatMedian(rounds, "retries"),
      formatMedian(rounds, "blockCpuMillis"),
      countElections(rounds)
    ]),
    all
  )

const tableOf = (one: Measurement) => {
  if ("live" in one.case) return one.case["live"] === "writes" ? formatLiveWrites : formatBursts
  return isOf(Operations.restart.case, one) ? formatRestart : formatLoads
}

export const formatTables = (all: Rounds): string =>
  Array.from(Map.groupBy(all, tableOf), ([formatTable, rounds]) => formatTable(rounds)).join("\n\n")
