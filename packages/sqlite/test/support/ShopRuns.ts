/**
 * Runs the application of `Shop.ts` in the simulator, under random faults. The database is in simulated
 * files, which can lose what was not flushed when their node crashes.
 */
import { RaftTest } from "@effect-raft/testing"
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

/**
 * The simulator's counters that must be above 0 after all runs, or the runs have missed what they are meant
 * to test. `Coverage.ts` in `@effect-raft/testing` explains them.
 */
export const situations = [
  "timersFired",
  "jobsDone",
  "statesRolledBack",
  "replays",
  "mixedSnapshotsInstalled",
  "backupsRestored"
] as const

/** Runs the simulation. SQL statements take no time in it, so a slow host can't change a run. */
export const simulate = (
  options: Pick<RaftTest.SimulateOptions<typeof machines>, "onRun" | "runs" | "seed">
) =>
  RaftTest.simulate(machines, workloads, {
    app,
    withDatabase: true,
    duration: "8 seconds",
    operationsPerSecond: 30,
    ...options
  }).pipe(TestStopwatch.provide)
