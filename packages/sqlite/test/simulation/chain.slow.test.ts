/** Evaluated commands and deploys in the simulator. */
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { Chain } from "../support/simulation/Chain.ts"
import * as ChainRuns from "../support/simulation/ChainRuns.ts"
import * as ChainWorkload from "../support/simulation/ChainWorkload.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

it("nondeterministic handlers of mixed releases are linearizable under faults", () => {
  for (const [name, count] of Object.entries(ChainRuns.runSeeds(scaled(30)))) assert.isAbove(count, 0, name)
})

it("RaftTest simulates a SQL machine whose handler reads the clock and random numbers", () => {
  const { links, workload } = ChainWorkload.make()
  const options = { size: 3, duration: "2 seconds", operationsPerSecond: 30, faults: "none" } as const
  assert.isUndefined(TestStopwatch.whileStopped(() => simulateSeed(Chain, workload, 1, options)).failure)
  assert.isNotEmpty(links)
})
