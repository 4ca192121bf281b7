/**
 * The scenario `pnpm bench postgres`. It runs the same HTTP backend on a SQL state machine ("ours") and on
 * PostgreSQL ("theirs"), and compares what loads and a restart cost on each side. A _stack_ is all the
 * servers of one side.
 *
 * It also has three cases for live queries, which only our side runs:
 *
 * - _writes_: the latency of writes while many live queries are open, compared with none.
 * - _fan-out_: one write changes the answer for many subscribers of the same query.
 * - _reconnect_: all subscribers close their sockets, and connect again at once.
 *
 * Further cases compare jobs in lanes with pg-boss (`Lanes.ts`), and workflows with DBOS (`Workflows.ts`).
 *
 * The report also has each load's CPU time in the first second of its warm-up. The loads run one after
 * another on the same servers, so only the first compares new processes. The later ones, and PostgreSQL's
 * stored functions, benefit from shared code that has already run.
 *
 * No burst of subscribers should cause an election. The other budgets are in `../postgres/`. A transfer has
 * no single bottleneck: HTTP, Schemas, Effect's runtime, SQLite and Raft each take a share.
 *
 * This file chooses the cases and their order. The backends and the measurements are in `../postgres/`.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Lanes from "../postgres/Lanes.ts"
import * as Live from "../postgres/Live.ts"
import * as Operations from "../postgres/Operations.ts"
import { formatTables, subjects } from "../postgres/Report.ts"
import * as Stack from "../postgres/Stack.ts"
import { fullSizes, maxSubscribers, quickSizes } from "../postgres/Tables.ts"
import * as Workflows from "../postgres/Workflows.ts"
import { type Bench, measureInTurns, isChosen, type Scenario, warmUpAndMeasure } from "../Scenario.ts"

export const postgres: Scenario = {
  name: "postgres",
  summary:
    "a SQL backend beside PostgreSQL (--only operation), its live queries (--only live), jobs beside pg-boss (--only lanes), and workflows beside DBOS (--only workflows)",
  defaults: { rounds: 3, seconds: 2 },
  layout: (all) => Object.values(formatTables(all)).join("\n\n"),
  run: (bench) => Effect.tapError(run(bench), () => printLogs(bench.directory))
}

/** The number of live queries with `--quick`, unless `--subscribers` is given. */
const quickSubscribers = 30
const maxFanOutSubscribers = 2000
/** An unreported round of writes, which warms up the code of live queries. */
const liveWarmUp = { subscribers: 100, seconds: 6 }

/** Measures the cases that `--only` selects. Returns the caption of the tables, if any case was selected. */
const run = Effect.fnUntraced(function* (bench: Bench) {
  // Choose the cases.
  const subscriberCounts = bench.subscribers ?? [bench.isQuick ? quickSubscribers : maxSubscribers]
  const mostSubscribers = Math.max(...subscriberCounts)
  const reconnect = { live: "reconnect", subscribers: mostSubscribers }
  const fanOut = { live: "fan-out", subscribers: Math.min(maxFanOutSubscribers, mostSubscribers) }
  const liveWriteCounts = subscriberCounts.filter((count) => isChosen(bench, toWritesCase(count)))
  const loads = Operations.loads.filter((load) => isChosen(bench, load.case))
  const hasRestart = isChosen(bench, Operations.restart.case)
  const hasFanOut = isChosen(bench, fanOut)
  const hasReconnect = isChosen(bench, reconnect)
  const needsPostgres = loads.length > 0 || hasRestart
  const hasLiveCase = liveWriteCounts.length > 0 || hasFanOut || hasReconnect

  if (Lanes.cases.some((measured) => isChosen(bench, measured))) yield* Lanes.compare(bench)
  if (Workflows.cases.some((measured) => isChosen(bench, measured))) yield* Workflows.compare(bench)
  if (!needsPostgres && !hasLiveCase) return undefined

  // Start the servers that these cases need.
  const directory = NodePath.resolve(bench.directory)
  const sizes = bench.isQuick ? quickSizes(mostSubscribers) : fullSizes
  const theirs = needsPostgres ? yield* Stack.startPostgres(directory, sizes) : undefined
  const ours = yield* Stack.startOurs(directory, sizes)

  if (theirs !== undefined) yield* compareLoads(bench, ours, theirs, loads)
  if (liveWriteCounts.length > 0) yield* compareLiveWrites(bench, ours, liveWriteCounts)
  if (hasFanOut) {
    const measure = Live.measureFanOut(ours, fanOut.subscribers)
    yield* measureInTurns(bench, [{ subject: subjects.ours, case: fanOut, measure }])
  }
  if (hasReconnect) {
    // The scope keeps the sockets open from one round to the next.
    yield* Live.makeReconnect(ours, reconnect.subscribers).pipe(
      Effect.flatMap((measure) =>
        measureInTurns(bench, [{ subject: subjects.ours, case: reconnect, measure }])
      ),
      Effect.scoped
    )
  }
  // Restarts come last, because a restarted process has lost what the warm-up has optimized and cached.
  if (theirs !== undefined && hasRestart) yield* compareRestarts(bench, ours, theirs)
  return `${bench.rounds} rounds of ${bench.seconds} s in each run; elections are summed. CPU time is that of all servers for one operation.`
})

/**
 * Warms up and measures each load on both stacks, which take turns. At the end, an audit of each stack fails
 * the scenario if its tables don't match the writes that it has acknowledged.
 */
const compareLoads = Effect.fnUntraced(function* (
  bench: Bench,
  ours: Stack.Stack,
  theirs: Stack.Stack,
  loads: ReadonlyArray<Operations.Load>
) {
  for (const [index, load] of loads.entries()) {
    const toVariant = (subject: string, stack: Stack.Stack, routes: Operations.Routes) => ({
      subject,
      case: load.case,
      measure: (seconds: number) => Operations.measure(stack, routes, load.case, seconds)
    })
    // Both backends serve the routes `/bench/…`. For some operations, PostgreSQL's also has `/stored/…`,
    // which calls a stored function.
    const theirVariants = [toVariant(subjects.postgres, theirs, "bench")]
    if (load.storedTarget !== undefined) theirVariants.push(toVariant(subjects.stored, theirs, "stored"))
    // PostgreSQL's variants run in the same processes, so together they need as many operations as ours.
    const variants = [
      toVariant(subjects.ours, ours, "bench"),
      ...theirVariants.map((variant) => ({ ...variant, warmUpShare: 1 / theirVariants.length }))
    ]
    // The first load gets a longer warm-up, because it also warms up the code that all loads share.
    yield* warmUpAndMeasure(bench, index === 0 ? "first" : "later", variants)
  }
  yield* Effect.forEach([ours, theirs], Operations.audit)
})

/** Measures on both stacks how long a restart takes until the first write, and then audits their tables. */
const compareRestarts = Effect.fnUntraced(function* (bench: Bench, ours: Stack.Stack, theirs: Stack.Stack) {
  yield* measureInTurns(bench, [
    { subject: subjects.ours, case: Operations.restart.case, measure: Operations.measureRestart(ours) },
    { subject: subjects.postgres, case: Operations.restart.case, measure: Operations.measureRestart(theirs) }
  ])
  yield* Effect.forEach([ours, theirs], Operations.audit)
})

const toWritesCase = (subscribers: number) => ({ live: "writes", subscribers })

/** Measures writes with each of these numbers of live queries, and with none as the baseline. */
const compareLiveWrites = Effect.fnUntraced(function* (
  bench: Bench,
  ours: Stack.Stack,
  subscriberCounts: ReadonlyArray<number>
) {
  if (!bench.isQuick) yield* Live.measureWrites(ours, liveWarmUp.subscribers, liveWarmUp.seconds)
  yield* measureInTurns(
    bench,
    [0, ...subscriberCounts].map((count) => ({
      subject: subjects.ours,
      case: toWritesCase(count),
      measure: Live.measureWrites(ours, count, bench.seconds)
    }))
  )
})

/** Prints the end of each server's log after a failure, because the logs are deleted with the directory. */
const printLogs = Effect.fnUntraced(function* (directory: string) {
  for (const name of NodeFs.globSync(["*.log", "lanes/*.log", "workflows/*.log"], { cwd: directory })) {
    const lines = NodeFs.readFileSync(NodePath.join(directory, name), "utf8").split("\n")
    yield* Console.error(`${name}:\n${lines.slice(-15).join("\n")}`)
  }
})
