import { assert, it } from "@effect/vitest"
import * as CheckPhase from "../../../src/internal/raft/consensus/CheckPhase.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, leader } from "../../support/consensus/Harness.ts"

const phases = ["Replaying", "Comparing", "SavingEarly", "Passed"] as const

it("before it has passed, only a follower that saves early takes snapshots", () => {
  const allowed = ({ state }: ReturnType<typeof leader>) =>
    phases.filter((phase) => CheckPhase.mayTakeSnapshot(phase, state))
  assert.deepEqual(allowed(follower({ term: 3 })), ["SavingEarly", "Passed"])
  assert.deepEqual(allowed(leader({ term: 3 })), ["Passed"])
})

it("a snapshot that may be unchecked is sent only when commits were blocked for a request timeout", () => {
  const { state } = leader({ term: 3 })
  const allowed = (millis: number) =>
    phases.filter((phase) => CheckPhase.maySendSnapshot(phase, state, millis))
  assert.deepEqual(allowed(state.config.requestTimeoutMillis - 1), ["Comparing", "Passed"])
  assert.deepEqual(allowed(state.config.requestTimeoutMillis), [...phases])
})

it("a peer that is silent or waits for a snapshot does not help to commit", () => {
  const node = leader({ term: 3 })
  node.waits(60_000)
  node.receives("n2", Build.accepted({ term: 3, match: 0 }))
  const canCommitWithout = (waiting: string) =>
    CheckPhase.canCommitWithout(node.state, (peer) => peer === waiting, node.nowMillis)
  assert.isTrue(canCommitWithout("n3"))
  assert.isFalse(canCommitWithout("n2"))
})
