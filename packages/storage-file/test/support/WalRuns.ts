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
import * as SimulatedFiles from "../../src/SimulatedFiles.ts"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"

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

export const run = (seed: number, trace: boolean) => {
  const report = Simulation.run(Total, workload, planFor(seed), { disks: SimulatedFiles.make, trace })
  // `Coverage` and `DiskEvent` describe these events.
  const reached = Struct.pick(report.counters, [
    "failedFsyncs",
    "failedWrites",
    "tornWrites",
    "tailsCut",
    "segmentsRolled",
    "segmentsRemoved",
    "segmentsReused",
    "recoveries",
    "snapshotsInstalled",
    "pagesRead"
  ])
  return { failure: report.failure, reached, trace: report.trace }
}
