/**
 * The simulator on the write-ahead log: whole clusters of nodes on files that lose and tear writes, and fail.
 * All checks pass, all kinds of failures occur, and a seed gives the same run again.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import type { Workload } from "@effect-raft/testing/internal/simulation/Workload"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { addToSummary, emptySummary } from "@effect-raft/testing/unstable"
import { scale, scaled } from "../../../tools/vitest/Scale.ts"
import * as SimulatedFiles from "../src/SimulatedFiles.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"

class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total, { text }) => ({ state: total + text.length, success: total + text.length })
    }
  }
}) {}

const workload: Workload<number, StateMachine.CommandOf<typeof Total>> = {
  next: ({ client, count }) => ({ _tag: "Append", text: `${client}.${count}.`.padEnd(count % 700, "x") })
}

describe("the simulator on the write-ahead log", () => {
  it("all checks pass with torn, failing and full disks", () => {
    let summary = emptySummary(1)
    for (let seed = 1; seed <= scaled(40, 6); seed++) {
      const plan = DrawPlan.draw(`${seed}`, { durationMillis: 5_000, operationsPerSecond: 50 })
      // Few drawn plans have one, and only some of those meet an fsync.
      const failing = [1_000, 3_000].map((atMillis) => ({
        atMillis,
        forMillis: 500,
        fault: { _tag: "FailingWrite", node: "leader", keepsUnsynced: true } as const
      }))
      // So that a node that was down needs a snapshot.
      const compacting = seed % 2 === 0 && { snapshotEveryEntries: 10, snapshotTrailingEntries: 0 }
      const aimed = {
        ...plan,
        config: { ...plan.config, ...compacting },
        faults: [...plan.faults, ...failing]
      }
      const report = Simulation.run(Total, workload, aimed, { disks: SimulatedFiles.make })
      assert.isUndefined(report.failure, `seed ${seed}`)
      summary = addToSummary(summary, { ...report, seed, operations: report.history.length })
    }
    const common = [
      "failedFsyncs",
      "segmentsRolled",
      "segmentsRemoved",
      "segmentsReused",
      "recoveries",
      "snapshotsInstalled",
      "pagesRead"
    ] as const
    // These need more seeds than the short form has.
    const rare = scale < 1 ? [] : (["tornWrites", "failedWrites", "tailsCut"] as const)
    for (const met of [...common, ...rare]) assert.isAbove(summary.counters[met], 0, met)
  })

  it("the same seed gives the same run, byte for byte", () => {
    const run = () => {
      const plan = DrawPlan.draw("7", { durationMillis: 2_000, size: 3, operationsPerSecond: 100 })
      const { trace } = Simulation.run(Total, workload, plan, {
        trace: true,
        disks: SimulatedFiles.make
      })
      return trace.join("\n")
    }
    const first = run()
    assert.isAbove(first.length, 10_000)
    assert.strictEqual(run(), first)
  })
})
