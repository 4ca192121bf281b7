/**
 * Runs the simulator, without a planted bug, on nodes that keep their state in a database instead of in
 * memory. The nodes are real, and the database's files, the network and the time are simulated. A restarted
 * node recovers its state from those files, and a node that lags gets a copy of the leader's database.
 *
 * `pnpm sim --state database` runs such simulations for longer.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { addToSummary, emptySummary } from "@effect-raft/testing/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Aims from "./Aims.ts"
import { Shelf } from "./Shelf.ts"
import { workload } from "./ShelfWorkload.ts"

/** The simulator's counters of the situations that the first test must reach, each in at least one run. */
const situations = [
  // A starting node found a state in its database.
  "statesRecovered",
  // A crash or a failed flush lost commits of the database.
  "statesRolledBack",
  "statesFlushed",
  // A node made a copy of its database, and a node installed one.
  "statesCopied",
  "statesInstalled",
  // A leader read compacted entries from its disk for a follower.
  "pagesRead",
  // A node stopped while it was installing a copy.
  "installsCutOff",
  // An operation of the database reported an error.
  "stateFailures"
] as const

/** The first test fails if the seeds below this one don't reach all `situations`. */
const seedLimit = 200

/**
 * Draws a run in which nodes keep falling behind (`Aims.laggards`), and their databases are unreliable. Every
 * crash loses the writes that were not fsynced.
 */
const drawPlan = (seed: number): Plan => {
  const drawn = DrawPlan.draw(`${seed}`, { durationMillis: 4_000 })
  // `flakiness` is the share of the database's operations that are very slow, and of its copies that fail.
  const plan = Aims.laggards({ ...drawn, withDatabase: { flakiness: 0.3 } })
  const faults = plan.faults.map((scheduled) => ({
    ...scheduled,
    fault: scheduled.fault._tag === "Crash" ? { ...scheduled.fault, keepsUnsynced: false } : scheduled.fault
  }))
  return { ...plan, faults }
}

it("nodes that recover, copy and install their databases under faults pass all checks", () => {
  const firstSeed = 1
  let summary = emptySummary(firstSeed)
  const hasReachedAllSituations = () => situations.every((name) => summary.counters[name] > 0)
  for (let seed = firstSeed; !hasReachedAllSituations(); seed++) {
    assert.isBelow(seed, seedLimit, JSON.stringify(summary.counters))
    const report = Simulation.run(Shelf, workload, drawPlan(seed))
    assert.isUndefined(report.failure, `seed ${seed}`)
    summary = addToSummary(summary, { ...report, seed, operations: report.history.length })
  }
})

/** Version 1 of a state machine that adds up numbers. */
class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
}) {}

/** Version 2, whose state shows how much was added `before` and `after` the migration. */
class Sums extends StateMachine.Service<Sums>()("test/Total", {
  previous: Total,
  state: Schema.Struct({ before: Schema.Int, after: Schema.Int }),
  migrate: (before) => ({ before, after: 0 }),
  commands: {
    Add: {
      payload: { by: Schema.Int },
      apply: ({ after, before }, { by }) => ({ state: { before, after: after + by } })
    }
  }
}) {}

it.effect(
  "runs in which the state machine migrates between commands and nodes recover their databases pass all checks",
  () =>
    Effect.gen(function* () {
      let hasMigratedBetweenCommands = false
      const minRuns = scaled(4, 2)
      // `simulate` fails if a check fails in any run.
      const { counters } = yield* RaftTest.simulate(
        Sums,
        RaftTest.workload(Sums, {
          next: ({ rng }) => ({ _tag: "Add", by: rng.within([1, 1_000]) }),
          // This invariant never fails. It only observes the states.
          invariant: ({ after, before }) => {
            if (before > 0 && after > 0) hasMigratedBetweenCommands = true
          }
        }),
        {
          withDatabase: true,
          runs: 50,
          // Stop early, after `minRuns`, once a node has recovered its state.
          onRun: (progress) => progress.runs < minRuns || progress.counters.statesRecovered === 0,
          size: 3,
          duration: "4 seconds",
          operationsPerSecond: 20
        }
      )
      assert.isTrue(hasMigratedBetweenCommands)
      assert.isAbove(counters.statesRecovered, 0)
    })
)
