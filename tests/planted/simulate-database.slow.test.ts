/**
 * Simulates the migration of a state machine on nodes that keep their state in a database, from which a
 * restarted node recovers it.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as StateMachine from "@effect-raft/core/StateMachine"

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
