/**
 * Formats the comparison with DBOS (`Workflows.ts`) as three Markdown tables, for `Report.ts`.
 *
 * These cases warm up for so long that we publish a single run. So the two tables that compare both sides
 * compute a ratio for each round, where other tables do so for each run. Rounds vary less than runs, so a
 * narrow win or loss says little here.
 *
 * The budgets are the ratios that we accept for now, and not a claim to be as fast as DBOS. The aims are
 * where we want to be.
 */
import { type Case, describe, type Measurement, select } from "../Measurement.ts"
import * as Runs from "../Runs.ts"
import { stepsPerSequence } from "./WorkflowRounds.ts"
import * as Workflows from "./Workflows.ts"

type Rounds = ReadonlyArray<Measurement>

interface Row {
  /** A title that starts with "…" continues that of the row above. */
  readonly title: string
  readonly case: Case
  readonly figure: string
  readonly decimals?: number
  /** The budget for our figure divided by DBOS's. */
  readonly limit: Runs.Limit
}

const rateRows: ReadonlyArray<Row> = [
  {
    title: `workflows of ${stepsPerSequence} steps per second, ${Workflows.manyCallers.callers} callers`,
    case: Workflows.manyCallers,
    figure: "perSecond",
    limit: { atLeast: 0.65, aim: 1 }
  }
]

const costRows: ReadonlyArray<Row> = [
  {
    title: "one caller's median wait, ms",
    case: Workflows.oneCaller,
    figure: "p50Millis",
    decimals: 1,
    limit: { atMost: 3.6, aim: 2 }
  },
  {
    title: `signal to the next step, after ${Workflows.signal.steps} steps, ms`,
    case: Workflows.signal,
    figure: "p50Millis",
    decimals: 1,
    limit: { atMost: 27, aim: 5 }
  },
  {
    title: `CPU ms for a parent with ${Workflows.parent.children} sleeping children`,
    case: Workflows.parent,
    figure: "cpuMillis",
    limit: { atMost: 4, aim: 2 }
  }
]

/**
 * The budget for a workflow's CPU time beside many sleepers, divided by that beside few. Sleeping workflows
 * should not make others dearer, so the aim is 1, and the budget leaves room for noise.
 */
const growthLimit = { atMost: 1.5, aim: 1 }

/** A table that compares both sides. It leaves out the rows whose cases were not measured. */
const makeComparison = (name: string, better: "higher" | "lower", rows: ReadonlyArray<Row>) => {
  const { subjects } = Workflows
  const belongsTo = (row: Row, round: Measurement) => describe(round.case) === describe(row.case)
  const toCells = (all: Rounds, { case: measured, decimals, figure, limit, title }: Row) => {
    const ours = select(all, subjects.ours, measured)
    const theirs = select(all, subjects.theirs, measured)
    const ratios = divideByRound(ours, theirs, figure)
    return [
      title,
      Runs.format(Runs.medianOf(ours, figure), decimals),
      Runs.format(Runs.medianOf(theirs, figure), decimals),
      Runs.formatRange(ratios, 2),
      Runs.formatResult(ratios, better),
      Runs.formatBudgetAndAim(ratios, limit)
    ]
  }
  const format = (all: Rounds) => {
    const measuredRows = rows.filter((row) => all.some((round) => belongsTo(row, round)))
    return Runs.markdown(
      [`${better} is better`, subjects.ours, subjects.theirs, "ratio", "result", "budget"],
      measuredRows.map((row) => toCells(all, row)),
      all
    )
  }
  return { name, includes: (round: Measurement) => rows.some((row) => belongsTo(row, round)), format }
}

/**
 * A row for each side, with the CPU time of a workflow beside few sleepers, and beside many. The two sizes
 * are measured one after the other, so the growth divides the medians of a run, and not single rounds.
 */
const formatGrowth = (all: Rounds) => {
  const figure = "cpuMillisPerWorkflow"
  const { few, many } = Workflows.sleeperCounts
  const toCells = (subject: string) => {
    const besideFew = select(all, subject, Workflows.besideSleepers(few))
    const besideMany = select(all, subject, Workflows.besideSleepers(many))
    const growths = Runs.ratiosOf(besideMany, besideFew, figure)
    return [
      subject,
      Runs.format(Runs.medianOf(besideFew, figure), 1),
      Runs.format(Runs.medianOf(besideMany, figure), 1),
      Runs.formatRange(growths, 2),
      subject === Workflows.subjects.ours ? Runs.formatBudgetAndAim(growths, growthLimit) : ""
    ]
  }
  return Runs.markdown(
    ["CPU ms per workflow", `${Runs.format(few)} asleep`, `${Runs.format(many)} asleep`, "growth", "budget"],
    Object.values(Workflows.subjects).map(toCells),
    all
  )
}

/** Returns our figure divided by theirs, for each round that has measured both. */
const divideByRound = (ours: Rounds, theirs: Rounds, figure: string): ReadonlyArray<number> =>
  ours.flatMap((our) => {
    const their = theirs.find(({ round, run }) => run === our.run && round === our.round)
    return their === undefined ? [] : [our.figures[figure]! / their.figures[figure]!]
  })

/** Each entry is a `Table` of `Report.ts`. */
export const tables = [
  makeComparison("workflow rates", "higher", rateRows),
  makeComparison("workflow costs", "lower", costRows),
  {
    name: "workflow growth",
    includes: (round: Measurement) => "sleepers" in round.case,
    format: formatGrowth
  }
]
