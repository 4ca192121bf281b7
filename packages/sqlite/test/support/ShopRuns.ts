/** The shop in the simulator, with its database in simulated files that lose what was not flushed. */
import { RaftTest } from "@effect-raft/testing"
import { app, Ledger, machines, Shop, Visitors } from "./Shop.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

const workloads = [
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
  RaftTest.workload(Ledger, {
    next: () => (charges) => charges.length,
    invariant: (charges) => new Set(charges.map(({ order }) => order)).size === charges.length
  })
]

/** The runs must have reached each of these. */
export const situations = [
  "timersFired",
  "jobsDone",
  "statesRolledBack",
  "replays",
  "mixedSnapshotsInstalled",
  "backupsRestored"
] as const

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
