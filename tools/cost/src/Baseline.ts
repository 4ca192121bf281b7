/**
 * The recorded counts, and their comparison with those of a run.
 *
 * The file is a table with tabs: a column for each case, and a row for each counter and each file. Its first
 * cell names the versions of Node and Effect.
 */
import * as Result from "effect/Result"
import * as Counts from "./Counts.ts"

export interface Baseline {
  /** Such as "Node 26.10.0, Effect 4.2.3". */
  readonly versions: string
  readonly cases: ReadonlyMap<string, Counts.Counts>
}

const tolerancePercent = 3
const filesShown = 5

export const recordAgain = "Run `pnpm cost --record` and commit the baseline."

export const format = ({ cases, versions }: Baseline): string => {
  const columns = [...cases.values()]
  const names = [...Counts.counters, ...Counts.listFiles(columns.flatMap((counts) => [...counts.keys()]))]
  const rows = names.map((name) => [name, ...columns.map((counts) => counts.get(name) ?? 0)])
  return [[versions, ...cases.keys()], ...rows].map((row) => `${row.join("\t")}\n`).join("")
}

export const parse = (text: string): Result.Result<Baseline, string> => {
  const [[versions = "", ...names] = [], ...rows] = text
    .trimEnd()
    .split(/\r?\n/)
    .map((line) => line.split("\t"))
  const damaged = rows.findIndex(
    ([, ...cells]) => cells.length !== names.length || !cells.every((cell) => /^\d+(\.\d+)?$/.test(cell))
  )
  if (damaged >= 0)
    return Result.fail(
      `Line ${damaged + 2} of the baseline is not a name and a number for each case. ${recordAgain}`
    )
  const readColumn = (at: number) => new Map(rows.map(([name = "", ...cells]) => [name, Number(cells[at])]))
  return Result.succeed({ versions, cases: new Map(names.map((name, at) => [name, readColumn(at)])) })
}

export interface Comparison {
  /** The check fails if there is one. */
  readonly failures: ReadonlyArray<string>
  readonly notes: ReadonlyArray<string>
}

/** Compares the cases of `current`, which may be fewer than the recorded ones. */
export const compare = (recorded: Baseline, current: Baseline): Comparison => {
  if (recorded.versions !== current.versions) {
    const failure = `The baseline is for ${recorded.versions}, but this is ${current.versions}, so the counts are not comparable. Record again, in a commit that changes only the versions. ${recordAgain}`
    return { failures: [failure], notes: [] }
  }
  const rises: Array<string> = []
  const falls: Array<string> = []
  const unknown: Array<string> = []
  for (const [name, now] of current.cases) {
    const before = recorded.cases.get(name)
    if (before === undefined) {
      unknown.push(`${name} is not in the baseline. ${recordAgain}`)
      continue
    }
    const changes = Counts.counters.map((counter) => toChange(counter, before, now))
    const describe = (change: Change) => `${name}: ${describeCounter(change)}`
    const risen = changes.filter(({ percent }) => percent > tolerancePercent)
    if (risen.length > 0) rises.push([...risen.map(describe), ...describeFiles(before, now)].join("\n"))
    falls.push(...changes.filter(({ percent }) => percent < -tolerancePercent).map(describe))
  }
  if (rises.length > 0)
    rises.push(
      `A count may be at most ${tolerancePercent} % above the baseline. \`pnpm cost --only CASE --functions 30\` shows where the calls are. If the work is needed, run \`pnpm cost --record\` and say why in the commit message.`
    )
  if (falls.length > 0) falls.push(`Record again to keep the gain. ${recordAgain}`)
  return { failures: [...unknown, ...rises], notes: falls }
}

interface Change {
  readonly name: string
  readonly from: number
  readonly to: number
  readonly percent: number
}

const toChange = (name: string, before: Counts.Counts, now: Counts.Counts): Change => {
  const [from, to] = [before.get(name) ?? 0, now.get(name) ?? 0]
  return { name, from, to, percent: from === to ? 0 : (100 * (to - from)) / from }
}

const describeCounter = ({ from, name, percent, to }: Change): string =>
  `${name} per operation ${to > from ? "rose" : "fell"} from ${from} to ${to}` +
  (from === 0 ? "" : ` (${Math.abs(percent).toFixed(1)} %)`)

/** The project's files have a list of their own, because one call there causes many in Effect and Node. */
const describeFiles = (before: Counts.Counts, now: Counts.Counts): ReadonlyArray<string> => {
  const risen = Counts.listFiles(now.keys())
    .map((file) => toChange(file, before, now))
    .filter(({ from, to }) => to > from)
    .sort((a, b) => b.to - b.from - (a.to - a.from))
  const describe = (title: string, isProject: boolean) => {
    const lines = risen
      .filter(({ name }) => Counts.isProjectFile(name) === isProject)
      .slice(0, filesShown)
      .map(({ from, name, to }) => `    ${`+${Counts.round(to - from)}`.padEnd(10)}${name}`)
    return lines.length === 0 ? [] : [`  Calls per operation rose most in ${title}:`, ...lines]
  }
  return [
    ...describe("these files of the project", true),
    ...describe("these files of Node and dependencies", false)
  ]
}
