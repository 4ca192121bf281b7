/**
 * A SQL machine's handler need not be deterministic: only the leader runs it, and the log gets the statements
 * with which it writes. This test checks that in the simulator with `Chain`, a state machine whose commands
 * each append a _link_, a row with a random token and the token before it. The links thus show in which order
 * the commands have taken effect.
 */
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, it } from "@effect/vitest"
import { Chain } from "../support/simulation/Chain.ts"
import * as ChainWorkload from "../support/simulation/ChainWorkload.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

it("RaftTest simulates a SQL machine whose handler reads the clock and random numbers", () => {
  const { links, workload } = ChainWorkload.make()
  const options = { size: 3, duration: "2 seconds", operationsPerSecond: 30, faults: "none" } as const
  const seed = 1
  // The stopwatches that time SQL statements are stopped, so that the host's speed cannot change the run.
  const { failure } = TestStopwatch.whileStopped(() => simulateSeed(Chain, workload, seed, options))
  assert.isUndefined(failure)
  assert.isNotEmpty(links)
})
