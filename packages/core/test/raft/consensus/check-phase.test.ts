/**
 * Tests when a node may take and send snapshots during its _start check_ (see `CheckPhase`). In that check, a
 * starting node compares its state with its own records and with its peers, to detect an edited handler.
 * Until the check has passed, the state is _unchecked_: a snapshot of it could make a wrong state permanent.
 *
 * The rules are pure functions. `Harness` provides the state of a node n1 with the peers n2 and n3.
 */
import { assert, it } from "@effect/vitest"
import * as CheckPhase from "../../../src/internal/raft/consensus/CheckPhase.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, leader, type Subject } from "../../support/consensus/Harness.ts"

const phases = [
  // The node replays its log, and does not know yet whether an earlier run has saved an unchecked snapshot.
  "Replaying",
  // It compares its state with its peers', and has no unchecked snapshot.
  "Comparing",
  // It still compares, but its log has grown so long that it may have taken unchecked snapshots.
  "SavingEarly",
  "Passed"
] as const

it("before the start check has passed, only a follower in the phase SavingEarly may take snapshots", () => {
  const allowedPhases = ({ state }: Subject) =>
    phases.filter((phase) => CheckPhase.mayTakeSnapshot(phase, state))
  assert.deepEqual(allowedPhases(follower({ term: 3 })), ["SavingEarly", "Passed"])
  assert.deepEqual(allowedPhases(leader({ term: 3 })), ["Passed"])
})

it("a leader sends a snapshot that may be unchecked only after commits were blocked for a request timeout", () => {
  const { state } = leader({ term: 3 })
  const allowedPhases = (blockedMillis: number) =>
    phases.filter((phase) => CheckPhase.maySendSnapshot(phase, state, blockedMillis))
  assert.deepEqual(allowedPhases(state.config.requestTimeoutMillis - 1), ["Comparing", "Passed"])
  assert.deepEqual(allowedPhases(state.config.requestTimeoutMillis), [...phases])
})

it("commits count as blocked if every peer is either silent or waiting for a snapshot", () => {
  // n2 has just answered, and n3 has been silent for a minute.
  const node = leader({ term: 3 })
  node.waits(60_000)
  node.receives("n2", Build.accepted({ term: 3, match: 0 }))
  const canCommitWithout = (waitingPeer: string) =>
    CheckPhase.canCommitWithout(node.state, (peer) => peer === waitingPeer, node.nowMillis)
  assert.isTrue(canCommitWithout("n3"))
  assert.isFalse(canCommitWithout("n2"))
})
