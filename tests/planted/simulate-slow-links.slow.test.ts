/** The simulator on links that report the parts of long messages. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as SlowLinkRuns from "./SlowLinkRuns.ts"

it("large commands on slow links pass all checks while the leader's messages are lost", () => {
  let partsAtLeaders = 0
  let partsAtFollowers = 0
  for (let seed = 1; seed <= Math.max(10, scaled(10)); seed++) {
    const { counters, failure } = SlowLinkRuns.run(SlowLinkRuns.drawMutedLeader(seed))
    assert.isUndefined(failure, `seed ${seed}`)
    partsAtLeaders += counters.partsAtLeaders
    partsAtFollowers += counters.partsAtFollowers
  }
  assert.isAbove(partsAtLeaders, 0)
  assert.isAbove(partsAtFollowers, 0)
})
