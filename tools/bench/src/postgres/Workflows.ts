/**
 * Compares our workflows (`WorkflowsProcess.ts`) with DBOS on PostgreSQL (`DbosProcess.ts`), for `pnpm bench
 * postgres`. This file chooses the cases and their order, and starts the servers. `WorkflowRounds.ts`
 * measures a round of each case, and `WorkflowReport.ts` formats the tables.
 *
 * These cases have servers of their own, because their sleeping workflows never end. A round does a fixed
 * amount of work, so `--seconds` has no effect on them.
 */
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import type { Case } from "../Measurement.ts"
import { type Bench, type BenchFailed, type Figures, isChosen, measureInTurns } from "../Scenario.ts"
import * as Waiting from "../Waiting.ts"
import * as Database from "./Database.ts"
import * as Stack from "./Stack.ts"
import * as Rounds from "./WorkflowRounds.ts"

export const subjects = { ours: "effect-raft", theirs: "DBOS" }

export const manyCallers = { workflows: "sequences", callers: 64 }
export const oneCaller = { workflows: "sequences", callers: 1 }
export const signal = { workflows: "signal", steps: 100 }
export const parent = { workflows: "parent", children: 100 }

/** The two numbers of sleeping workflows whose costs are compared. */
export const sleeperCounts = { few: 100, many: 1000 }
/** The load of `manyCallers`, while other workflows sleep. */
export const besideSleepers = (sleepers: number): Case => ({ workflows: "beside sleepers", sleepers })

export const cases: ReadonlyArray<Case> = [
  manyCallers,
  oneCaller,
  signal,
  parent,
  ...Object.values(sleeperCounts).map(besideSleepers)
]

/** How many workflows a round runs. With `--quick`, the sizes that the cases name are divided too. */
const fullSizes = { manyCallers: 320, oneCaller: 30, waiters: 6, besideSleepers: 128, divisor: 1 }
const quickSizes = { manyCallers: 8, oneCaller: 3, waiters: 1, besideSleepers: 3, divisor: 100 }

/** The sides warm up in turns, because a Node process that has been idle for minutes is slow again. */
const warmUp = { turns: 5, sequencesPerTurn: 500 }

type Measure = (side: Rounds.Side) => Effect.Effect<Figures, BenchFailed>

/** Measures the cases that `--only` selects. Its servers are gone when it returns. */
export const compare = Effect.fnUntraced(function* (bench: Bench) {
  const sizes = bench.isQuick ? quickSizes : fullSizes
  const sides = yield* startSides(bench)
  const settle = Effect.suspend(() => Waiting.untilIdle(sides.flatMap((side) => side.pids())))

  const compareCase = (measured: Case, measure: Measure) => {
    if (!isChosen(bench, measured)) return Effect.void
    const toVariant = (side: Rounds.Side) => ({
      subject: side.subject,
      case: measured,
      measure: Effect.andThen(settle, Rounds.withIncidents(side, measure(side)))
    })
    return measureInTurns(bench, sides.map(toVariant))
  }
  const runSequences = (count: number, callers: number) => (side: Rounds.Side) =>
    Rounds.measureSequences(side, count, callers)

  if (!bench.isQuick) {
    for (let turn = 0; turn < warmUp.turns; turn++) {
      yield* Effect.forEach(sides, runSequences(warmUp.sequencesPerTurn, manyCallers.callers))
    }
  }
  yield* compareCase(manyCallers, runSequences(sizes.manyCallers, manyCallers.callers))
  yield* compareCase(oneCaller, runSequences(sizes.oneCaller, oneCaller.callers))
  yield* compareCase(signal, (side) =>
    Rounds.measureSignals(side, sizes.waiters, signal.steps / sizes.divisor)
  )
  yield* compareCase(parent, (side) => Rounds.measureParent(side, parent.children / sizes.divisor))

  // The sleepers come last, because they stay.
  let asleep = 0
  for (const sleepers of Object.values(sleeperCounts)) {
    if (!isChosen(bench, besideSleepers(sleepers))) continue
    const missing = sleepers / sizes.divisor - asleep
    yield* Effect.forEach(sides, (side) => Rounds.addSleepers(side, missing))
    asleep += missing
    yield* compareCase(besideSleepers(sleepers), runSequences(sizes.besideSleepers, manyCallers.callers))
  }
}, Effect.scoped)

/** Starts the servers of both sides, and waits until each app can run a workflow. */
const startSides = Effect.fnUntraced(function* (bench: Bench) {
  const directory = NodePath.resolve(bench.directory, "workflows")
  NodeFs.mkdirSync(directory)
  // PostgreSQL may run as another user, who must be able to reach its data.
  NodeFs.chmodSync(bench.directory, 0o711)

  const database = yield* Database.start(directory)
  // DBOS loads optional packages and its own `package.json` at run time, so we don't bundle its apps.
  const dbosProgram = NodePath.join(import.meta.dirname, "DbosProcess.ts")
  const dbosApps = yield* Stack.startPostgresApps(directory, dbosProgram, database.url)
  const theirs: Rounds.Side = {
    subject: subjects.theirs,
    apps: dbosApps,
    pids: () => [...dbosApps.map((app) => app.pid()), ...database.pids()],
    term: Effect.succeed(0),
    failedCalls: 0
  }

  const raftApps = yield* Stack.startRaftApps(directory, "WorkflowsProcess")
  const ours: Rounds.Side = {
    subject: subjects.ours,
    apps: raftApps,
    pids: () => raftApps.map((app) => app.pid()),
    term: Stack.probe(raftApps[0]!, "term"),
    failedCalls: 0
  }

  const sides = [ours, theirs]
  yield* Effect.forEach(sides, Rounds.awaitReady)
  return sides
})
