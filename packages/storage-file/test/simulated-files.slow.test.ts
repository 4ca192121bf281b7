/**
 * Runs whole clusters in the simulator, with `SimulatedFiles` as their disks. Each node then uses the real
 * write-ahead log, on files in memory that lose writes, tear them, or report errors.
 *
 * A _plan_ is the configuration and the schedule of faults for one run, and is drawn from a seed. The
 * simulator itself checks each run, and reports a violation as `failure`.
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

/** A minimal state machine, which adds up the lengths of the texts that it gets. */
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

/** Each client's commands grow with their number, up to 700 characters, so the writes differ in size. */
const workload: Workload<number, StateMachine.CommandOf<typeof Total>> = {
  next: ({ client, count }) => ({ _tag: "Append", text: `${client}.${count}.`.padEnd(count % 700, "x") })
}

/**
 * The plan of this seed, with additions that make it reach more of the log's code:
 *
 * - The leader's disk reports an error twice. Few drawn plans have this fault, and only some of those errors
 *   hit an fsync.
 * - With an even seed, the nodes compact their logs often and completely, so that a node that was down needs
 *   a snapshot.
 */
const planFor = (seed: number) => {
  const drawn = DrawPlan.draw(`${seed}`, { durationMillis: 5_000, operationsPerSecond: 50 })
  const failingWrites = [1_000, 3_000].map((atMillis) => ({
    atMillis,
    forMillis: 500,
    fault: { _tag: "FailingWrite", node: "leader", keepsUnsynced: true } as const
  }))
  const compaction = seed % 2 === 0 ? { snapshotEveryEntries: 10, snapshotTrailingEntries: 0 } : {}
  return {
    ...drawn,
    config: { ...drawn.config, ...compaction },
    faults: [...drawn.faults, ...failingWrites]
  }
}

/** Events that occur even in the few runs of a quick test. `Coverage` and `DiskEvent` describe them. */
const commonEvents = [
  "failedFsyncs",
  "segmentsRolled",
  "segmentsRemoved",
  "segmentsReused",
  "recoveries",
  "snapshotsInstalled",
  "pagesRead"
] as const

/** Events that need the full number of runs. */
const rareEvents = ["tornWrites", "failedWrites", "tailsCut"] as const

describe("the simulator on the write-ahead log", () => {
  it("finds no violation in runs with crashes, disk errors and compaction", () => {
    const firstSeed = 1
    let summary = emptySummary(firstSeed)
    // `scaled` gives 40 runs in CI, and at least 6 in a quick test, where `scale` is below 1.
    for (let seed = firstSeed; seed <= scaled(40, 6); seed++) {
      const report = Simulation.run(Total, workload, planFor(seed), { disks: SimulatedFiles.make })
      assert.isUndefined(report.failure, `seed ${seed}`)
      summary = addToSummary(summary, { ...report, seed, operations: report.history.length })
    }

    // The runs would prove little if these events had never occurred.
    const expectedEvents = scale < 1 ? commonEvents : [...commonEvents, ...rareEvents]
    for (const event of expectedEvents) assert.isAbove(summary.counters[event], 0, event)
  })

  it("gives the same trace, byte for byte, when a seed is run again", () => {
    const traceOfRun = () => {
      const plan = DrawPlan.draw("7", { durationMillis: 2_000, size: 3, operationsPerSecond: 100 })
      const { trace } = Simulation.run(Total, workload, plan, {
        trace: true,
        disks: SimulatedFiles.make
      })
      return trace.join("\n")
    }
    const first = traceOfRun()
    // Two empty traces would be equal too.
    assert.isAbove(first.length, 10_000)
    assert.strictEqual(traceOfRun(), first)
  })
})
