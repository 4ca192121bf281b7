/**
 * Runs the application of `Shop.ts` in the simulator, under random faults. The database is in simulated
 * files, which can lose what was not flushed when their node crashes.
 */
import { RaftTest } from "@effect-raft/testing"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Struct from "effect/Struct"
import { app, Ledger, machines, Shop, Visitors } from "./Shop.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

/** What the clients send to each state machine, and what must hold on every node after every command. */
const workloads = [
  // There are only eight seats, so holds often replace each other, and checkouts often find one.
  RaftTest.workload(Shop, {
    next: ({ rng }) =>
      rng.happens(0.75)
        ? { _tag: "Hold", seat: rng.within([1, 8]), millis: rng.oneOf([0, 50, 500, 3_000]) }
        : { _tag: "Checkout", seat: rng.within([1, 8]) },
    invariant: (sql) => sql.get`SELECT 1 FROM wrongReleases` === undefined
  }),
  RaftTest.workload(Visitors, {
    next: ({ rng }) => ({ _tag: "Enter", millis: rng.within([0, 2_000]) }),
    invariant: (count) => count >= 0
  }),
  // Only the job writes to the ledger, so the clients just read it. No order may be charged twice.
  RaftTest.workload(Ledger, {
    next: () => (charges) => charges.length,
    invariant: (charges) => new Set(charges.map(({ order }) => order)).size === charges.length
  })
]

export const run = (seed: number, trace: boolean) => {
  const bounds = { withDatabase: true, durationMillis: 8_000, operationsPerSecond: 30 }
  const drawn = DrawPlan.draw(String(seed), bounds)
  // A storm of calls would start so many jobs that the run might never end.
  const plan = { ...drawn, faults: drawn.faults.filter(({ fault }) => fault._tag !== "Storm") }
  const { counters, failure } = TestStopwatch.whileStopped(() =>
    Simulation.runApplication({ machines, workloads, app }, plan, { checksHandlers: true, trace })
  )
  const reached = Struct.pick(counters, [
    "timersFired",
    "jobsDone",
    "statesRolledBack",
    "replays",
    "mixedSnapshotsInstalled",
    "backupsRestored"
  ])
  return { failure, reached }
}
