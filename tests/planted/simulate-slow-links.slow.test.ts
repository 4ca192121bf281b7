/**
 * Runs the simulations of `SlowLinkRuns.ts` without a planted bug. In them, large commands on slow links keep
 * a leader in office while the other nodes replace it. All of the simulator's checks must pass, including
 * that of linearizability.
 */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as SlowLinkRuns from "./SlowLinkRuns.ts"

it("large commands on slow links pass all checks while the leader's messages are lost", () => {
  // A long message arrives in parts. These count the parts that a node took as contact with their sender.
  let partsAtLeaders = 0
  let partsAtFollowers = 0
  for (let seed = 1; seed <= scaled(10, 10); seed++) {
    const { counters, failure } = SlowLinkRuns.run(SlowLinkRuns.drawMutedLeader(seed))
    assert.isUndefined(failure, `seed ${seed}`)
    partsAtLeaders += counters.partsAtLeaders
    partsAtFollowers += counters.partsAtFollowers
  }

  // Without such parts, the runs would not have tested the rules for slow links.
  assert.isAbove(partsAtLeaders, 0)
  assert.isAbove(partsAtFollowers, 0)
})
