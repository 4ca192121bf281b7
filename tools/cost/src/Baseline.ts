/**
 * The baseline of `pnpm cost`: the counts that are recorded in `tools/cost/baseline.tsv`, and their
 * comparison with the counts of a run.
 *
 * The file is a tab-separated table with a column for each case (a workload of `Cases.ts`). It has a row for
 * each counter, such as `fibers`, and then a row for each source file, with the calls of that file's
 * functions. All numbers are per operation. The first cell names the versions of Node and Effect.
 *
 * Only a counter can fail the check. The rows of the files serve to tell where a rise comes from.
 */
import * as Result from "effect/Result"
import * as Counts from "./Counts.ts"

export interface Baseline {
  /** Such as "Node 26.10.0, Effect 4.2.3". */
  readonly versions: string
  /** The counts of each case, by its name. */
  readonly cases: ReadonlyMap<string, Counts.Counts>
}

/** A counter that rises by more than this fails the check. One that falls by more gets a note. */
const tolerancePercent = 3
/** The most files that a failure shows in each of its two lists. */
const filesShown = 5

export const recordAgain = "Run `pnpm cost --record` and commit the baseline."

/** Returns the text of the baseline file. */
export const format = ({ cases, versions }: Baseline): string => {
  const columns = [...cases.values()]
  const files = Counts.listFiles(columns.flatMap((counts) => [...counts.keys()]))
  const rowNames = [...Counts.counters, ...files]
  const header = [versions, ...cases.keys()]
  const rows = rowNames.map((rowName) => [rowName, ...columns.map((counts) => counts.get(rowName) ?? 0)])
  return [header, ...rows].map((row) => `${row.join("\t")}\n`).join("")
}

/**
 * Reads the text of the baseline file. If a row is damaged, as by a merge conflict, the failure names its
 * line.
 */
export const parse = (text: string): Result.Result<Baseline, string> => {
  const lines = text.trimEnd().split(/\r?\n/)
  const [header = [], ...rows] = lines.map((line) => line.split("\t"))
  const [versions = "", ...caseNames] = header

  const damagedRow = rows.findIndex(
    ([, ...cells]) => cells.length !== caseNames.length || !cells.every(isNumber)
  )
  if (damagedRow >= 0) {
    // Lines count from 1, and the header is the first of them.
    const line = damagedRow + 2
    return Result.fail(
      `Line ${line} of the baseline is not a name and a number for each case. ${recordAgain}`
    )
  }

  const readColumn = (column: number) =>
    new Map(rows.map(([rowName = "", ...cells]) => [rowName, Number(cells[column])]))
  const cases = new Map(caseNames.map((caseName, column) => [caseName, readColumn(column)]))
  return Result.succeed({ versions, cases })
}

const isNumber = (cell: string): boolean => /^\d+(\.\d+)?$/.test(cell)

export interface Comparison {
  /** Messages about risen counters, unrecorded cases or other versions. Any of them fails the check. */
  readonly failures: ReadonlyArray<string>
  /** Messages about counters that have fallen. They are only printed. */
  readonly notes: ReadonlyArray<string>
}

/**
 * Compares each case of `current` with its recorded counts. `current` may lack some cases, because of
 * `--only`.
 */
export const compare = (recorded: Baseline, current: Baseline): Comparison => {
  if (recorded.versions !== current.versions) {
    const failure = `The baseline is for ${recorded.versions}, but this is ${current.versions}, so the counts are not comparable. Record again, in a commit that changes only the versions. ${recordAgain}`
    return { failures: [failure], notes: [] }
  }
  const rises: Array<string> = []
  const falls: Array<string> = []
  const unrecorded: Array<string> = []
  for (const [name, now] of current.cases) {
    const before = recorded.cases.get(name)
    if (before === undefined) {
      unrecorded.push(`${name} is not in the baseline. ${recordAgain}`)
      continue
    }
    const changes = Counts.counters.map((counter) => toChange(counter, before, now))
    const describe = (change: Change) => `${name}: ${describeCounter(change)}`
    const risen = changes.filter(({ percent }) => percent > tolerancePercent)
    if (risen.length > 0) rises.push([...risen.map(describe), ...describeFiles(before, now)].join("\n"))
    const fallen = changes.filter(({ percent }) => percent < -tolerancePercent)
    falls.push(...fallen.map(describe))
  }

  // Each list ends with advice on what to do.
  if (rises.length > 0)
    rises.push(
      `A count may be at most ${tolerancePercent} % above the baseline. \`pnpm cost --only CASE --functions 30\` shows where the calls are. If the work is needed, run \`pnpm cost --record\` and say why in the commit message.`
    )
  if (falls.length > 0) falls.push(`Record again to keep the gain. ${recordAgain}`)
  return { failures: [...unrecorded, ...rises], notes: falls }
}

/** How the count of one counter or file differs from the baseline. */
interface Change {
  readonly name: string
  readonly from: number
  readonly to: number
  /** It is `Infinity` for a rise from zero, which therefore exceeds any tolerance. */
  readonly percent: number
}

const toChange = (name: string, before: Counts.Counts, now: Counts.Counts): Change => {
  const from = before.get(name) ?? 0
  const to = now.get(name) ?? 0
  return { name, from, to, percent: from === to ? 0 : (100 * (to - from)) / from }
}

const describeCounter = ({ from, name, percent, to }: Change): string =>
  `${name} per operation ${to > from ? "rose" : "fell"} from ${from} to ${to}` +
  (from === 0 ? "" : ` (${Math.abs(percent).toFixed(1)} %)`)

/**
 * Returns the lines that list the files whose calls have risen most. The project's files have a list of their
 * own: one more call there causes many in Effect and Node, whose files would push the cause out of a shared
 * list.
 */
const describeFiles = (before: Counts.Counts, now: Counts.Counts): ReadonlyArray<string> => {
  const risen = Counts.listFiles(now.keys())
    .map((file) => toChange(file, before, now))
    .filter(({ from, to }) => to > from)
    .sort((a, b) => riseOf(b) - riseOf(a))
  const inProject = risen.filter(({ name }) => Counts.isProjectFile(name))
  const elsewhere = risen.filter(({ name }) => !Counts.isProjectFile(name))
  return [
    ...formatFileList("these files of the project", inProject),
    ...formatFileList("these files of Node and dependencies", elsewhere)
  ]
}

const formatFileList = (title: string, risen: ReadonlyArray<Change>): ReadonlyArray<string> => {
  if (risen.length === 0) return []
  const lines = risen.slice(0, filesShown).map((change) => {
    const rise = `+${Counts.round(riseOf(change))}`
    return `    ${rise.padEnd(10)}${change.name}`
  })
  return [`  Calls per operation rose most in ${title}:`, ...lines]
}

const riseOf = ({ from, to }: Change): number => to - from
