/**
 * The election tests of the Raft labs in MIT's course 6.5840 (part 3A).
 *
 * `LabHarness` runs real nodes, which the labs call _servers_, on a simulated network and simulated disks, in
 * virtual time. Its `checkOneLeader` waits up to about 5 seconds for a leader among the connected servers,
 * and returns it. `checkTerms` asserts that the connected servers agree on the term, and returns that.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

lab("the first election gives one leader and one term, and both are the same 2 s later", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    const leader = yield* lab.checkOneLeader
    // Give all followers time to learn of the election.
    yield* Effect.sleep(50)
    const term = yield* lab.checkTerms
    assert.isAtLeast(term, 1)

    // Without a failure, no further election takes place.
    yield* Effect.sleep(2 * labElectionTimeoutMillis)
    assert.strictEqual(yield* lab.checkTerms, term)
    assert.strictEqual(yield* lab.checkOneLeader, leader)
  })
)

lab("a new leader is elected after a network failure, but not without a quorum", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    const firstLeader = yield* lab.checkOneLeader

    // The leader is cut off: a new one is elected.
    lab.disconnect(firstLeader)
    const secondLeader = yield* lab.checkOneLeader
    assert.notStrictEqual(secondLeader, firstLeader)

    // The old leader returns and does not disturb the others.
    lab.connect(firstLeader)
    assert.strictEqual(yield* lab.checkOneLeader, secondLeader)
    assert.strictEqual(yield* lab.checkTerms, lab.cluster.state(secondLeader).currentTerm)

    // With the leader and a follower cut off, the remaining server has no quorum, and must not become leader.
    const follower = lab.after(secondLeader, 1)
    lab.disconnect(secondLeader)
    lab.disconnect(follower)
    yield* Effect.sleep(2 * labElectionTimeoutMillis)
    yield* lab.checkNoLeader

    // The follower returns, so there is a quorum, which elects a leader.
    lab.connect(follower)
    yield* lab.checkOneLeader

    // The last server returns, and there is still one leader.
    lab.connect(secondLeader)
    yield* lab.checkOneLeader
  })
)

lab("there is one leader each time that three of seven servers are disconnected", { size: 7 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.checkOneLeader
    for (let round = 0; round < scaled(9, 2); round++) {
      const disconnected = (yield* Random.shuffle(lab.servers)).slice(0, 3)
      disconnected.forEach(lab.disconnect)
      // Either the leader is still among the other four, or they elect one.
      yield* lab.checkOneLeader
      disconnected.forEach(lab.connect)
    }
    yield* lab.checkOneLeader
  })
)
