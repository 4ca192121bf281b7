/**
 * The same backend on a SQL machine and on PostgreSQL, and live queries on ours. The parts are in
 * `postgres/`.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { type Case, describe } from "../Measurement.ts"
import * as Live from "../postgres/Live.ts"
import * as Operations from "../postgres/Operations.ts"
import { formatTables, subjects } from "../postgres/Report.ts"
import * as Stack from "../postgres/Stack.ts"
import { fullSizes, maxSubscribers, quickSizes } from "../postgres/Tables.ts"
import { type Bench, inTurns, type Scenario, warmInTurns } from "../Scenario.ts"

const fanOutSubscribers = 2000
const reconnectRounds = 5
const liveWarmUpSeconds = 6

const compareLoads = Effect.fnUntraced(function* (
  bench: Bench,
  ours: Stack.Stack,
  theirs: Stack.Stack,
  loads: ReadonlyArray<Operations.Load>
) {
  for (const [at, load] of loads.entries()) {
    const toVariant = (subject: string, stack: Stack.Stack, routes: Operations.Routes) => ({
      subject,
      case: load.case,
      measure: (seconds: number) => Operations.measure(stack, routes, load.case, seconds)
    })
    yield* warmInTurns(bench, at === 0 ? "first" : "later", [
      toVariant(subjects.ours, ours, "bench"),
      toVariant(subjects.postgres, theirs, "bench"),
      ...(load.storedTarget === undefined ? [] : [toVariant(subjects.stored, theirs, "stored")])
    ])
  }
  yield* Effect.forEach([ours, theirs], Operations.audit)
})

const compareRestarts = Effect.fnUntraced(function* (bench: Bench, ours: Stack.Stack, theirs: Stack.Stack) {
  yield* inTurns(bench, [
    { subject: subjects.ours, case: Operations.restart.case, measure: Operations.measureRestart(ours) },
    { subject: subjects.postgres, case: Operations.restart.case, measure: Operations.measureRestart(theirs) }
  ])
  yield* Effect.forEach([ours, theirs], Operations.audit)
})

const toWritesCase = (subscribers: number) => ({ live: "writes", subscribers })

const compareLiveWrites = Effect.fnUntraced(function* (
  bench: Bench,
  ours: Stack.Stack,
  counts: ReadonlyArray<number>
) {
  if (!bench.isQuick) yield* Live.measureWrites(ours, 100, liveWarmUpSeconds)
  yield* inTurns(
    bench,
    [0, ...counts].map((count) => ({
      subject: subjects.ours,
      case: toWritesCase(count),
      measure: Live.measureWrites(ours, count, bench.seconds)
    }))
  )
})

/** The logs are deleted with the directory, so a failure shows their last lines. */
const printLogs = Effect.fnUntraced(function* (directory: string) {
  for (const name of NodeFs.globSync("*.log", { cwd: directory })) {
    const lines = NodeFs.readFileSync(NodePath.join(directory, name), "utf8").split("\n")
    yield* Console.error(`${name}:\n${lines.slice(-15).join("\n")}`)
  }
})

const run = Effect.fnUntraced(function* (bench: Bench) {
  const isChosen = (measured: Case) => describe(measured).includes(bench.only)
  const counts = bench.subscribers ?? [bench.isQuick ? 30 : maxSubscribers]
  const reconnect = { live: "reconnect", subscribers: Math.max(...counts) }
  const fanOut = { live: "fan-out", subscribers: Math.min(fanOutSubscribers, reconnect.subscribers) }
  const chosenCounts = counts.filter((count) => isChosen(toWritesCase(count)))
  const loads = Operations.loads.filter((load) => isChosen(load.case))
  const hasRestart = isChosen(Operations.restart.case)
  const needsPostgres = loads.length > 0 || hasRestart
  if (!needsPostgres && chosenCounts.length === 0 && ![fanOut, reconnect].some(isChosen)) return undefined

  const directory = NodePath.resolve(bench.directory)
  const sizes = bench.isQuick ? quickSizes(reconnect.subscribers) : fullSizes
  const theirs = needsPostgres ? yield* Stack.startPostgres(directory, sizes) : undefined
  const ours = yield* Stack.startOurs(directory, sizes)
  const subject = subjects.ours

  if (theirs !== undefined) yield* compareLoads(bench, ours, theirs, loads)
  if (chosenCounts.length > 0) yield* compareLiveWrites(bench, ours, chosenCounts)
  if (isChosen(fanOut)) {
    yield* inTurns(bench, [{ subject, case: fanOut, measure: Live.measureFanOut(ours, fanOut.subscribers) }])
  }
  if (isChosen(reconnect)) {
    const rounds = bench.isQuick ? bench.rounds : Math.max(bench.rounds, reconnectRounds)
    yield* Live.makeReconnect(ours, reconnect.subscribers).pipe(
      Effect.flatMap((measure) => inTurns({ ...bench, rounds }, [{ subject, case: reconnect, measure }])),
      Effect.scoped
    )
  }
  // Restarts come last, because they undo the warm-up.
  if (theirs !== undefined && hasRestart) yield* compareRestarts(bench, ours, theirs)
  return `${bench.rounds} rounds of ${bench.seconds} s in each run; elections are summed. CPU time is that of all servers for one operation.`
})

export const postgres: Scenario = {
  name: "postgres",
  summary: "a SQL backend beside PostgreSQL (--only operation) and its live queries (--only live)",
  defaults: { rounds: 3, seconds: 3 },
  layout: (all) => Object.values(formatTables(all)).join("\n\n"),
  run: (bench) => Effect.tapError(run(bench), () => printLogs(bench.directory))
}
