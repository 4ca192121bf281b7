/** The simulator with a database. `pnpm sim --state database` does the same for longer. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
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

it("recovery, marks and transfers pass all checks under faults", () => {
  let summary = emptySummary(1)
  const isReached = () => situations.every((name) => summary.counters[name] > 0)
  const situations = [
    "statesRecovered",
    "statesRolledBack",
    "statesFlushed",
    "statesCopied",
    "statesInstalled",
    "pagesRead",
    "installsCutOff",
    "stateFailures"
  ] as const
  for (let seed = 1; !isReached(); seed++) {
    assert.isBelow(seed, 200, JSON.stringify(summary.counters))
    const drawn = DrawPlan.draw(`${seed}`, { durationMillis: 4_000 })
    const plan = Aims.laggards({ ...drawn, withDatabase: { flakiness: 0.3 } })
    const faults = plan.faults.map((scheduled) => ({
      ...scheduled,
      fault: scheduled.fault._tag === "Crash" ? { ...scheduled.fault, keepsUnsynced: false } : scheduled.fault
    }))
    const report = Simulation.run(Shelf, workload, { ...plan, faults })
    assert.isUndefined(report.failure, `seed ${seed}`)
    summary = addToSummary(summary, { ...report, seed, operations: report.history.length })
  }
})

class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
}) {}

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

it.effect("the group switches its version between commands, and nodes recover states of either version", () =>
  Effect.gen(function* () {
    let hasBothVersions = false
    const { counters } = yield* RaftTest.simulate(
      Sums,
      RaftTest.workload(Sums, {
        next: ({ rng }) => ({ _tag: "Add", by: rng.within([1, 1_000]) }),
        invariant: ({ after, before }) => void (hasBothVersions ||= before > 0 && after > 0)
      }),
      {
        withDatabase: true,
        runs: 50,
        onRun: (progress) => progress.runs < scaled(4, 2) || progress.counters.statesRecovered === 0,
        size: 3,
        duration: "4 seconds",
        operationsPerSecond: 20
      }
    )
    assert.isTrue(hasBothVersions)
    assert.isAbove(counters.statesRecovered, 0)
  })
)
