/**
 * Elections: scenarios of the 6.5840 labs (part 3A).
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

lab("the first election gives one leader and one term, and both are the same 2 s later", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    const leader = yield* lab.checkOneLeader
    yield* Effect.sleep(50)
    const term = yield* lab.checkTerms
    assert.isAtLeast(term, 1)
    yield* Effect.sleep(2 * labElectionTimeoutMillis)
    assert.strictEqual(yield* lab.checkTerms, term)
    assert.strictEqual(yield* lab.checkOneLeader, leader)
  })
)

lab("a new leader is elected after a network failure, but not without a quorum", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    const first = yield* lab.checkOneLeader

    // The leader is cut off: a new one is elected.
    lab.disconnect(first)
    const second = yield* lab.checkOneLeader
    assert.notStrictEqual(second, first)

    // The old leader returns and does not disturb the others.
    lab.connect(first)
    assert.strictEqual(yield* lab.checkOneLeader, second)
    assert.strictEqual(yield* lab.checkTerms, lab.cluster.state(second).currentTerm)

    // No quorum, no leader.
    lab.disconnect(second)
    lab.disconnect(lab.after(second, 1))
    yield* Effect.sleep(2 * labElectionTimeoutMillis)
    yield* lab.checkNoLeader

    // A quorum again: a leader within 5 seconds.
    lab.connect(lab.after(second, 1))
    yield* lab.checkOneLeader

    // The last one is back: still one leader.
    lab.connect(second)
    yield* lab.checkOneLeader
  })
)

lab("there is one leader each time that three of seven servers are disconnected", { size: 7 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.checkOneLeader
    for (let round = 0; round < scaled(9, 2); round++) {
      const chosen = (yield* Random.shuffle(lab.servers)).slice(0, 3)
      chosen.forEach(lab.disconnect)
      // Either the leader is still among the four, or they elect one.
      yield* lab.checkOneLeader
      chosen.forEach(lab.connect)
    }
    yield* lab.checkOneLeader
  })
)
