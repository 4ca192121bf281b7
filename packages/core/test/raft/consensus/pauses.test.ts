/**
 * Tests that a node does not count a pause of its own process, such as a garbage collection, toward its
 * timeouts (`raft/consensus/Pauses`). Otherwise it would mistake its own silence for that of its peers.
 * check-quorum.test.ts and lease.test.ts have further tests with pauses.
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. `pauses(millis)` moves the clock, and then reports that time to the node as a pause.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

const config = { preVote: true }

/** How much of its election timeout a node has used up when the pause begins. */
const beforePauseMillis = 60
/** A pause of many election timeouts. */
const pauseMillis = 5000
/** A pause after which a waiting read would have been given up, if the pause counted. */
const longPauseMillis = 60_000

/** An arbitrary id for a read. */
const readId = 7

describe("after a pause of its process", () => {
  it.each([
    ["a follower", () => followerOf("n2", { term: 4, config })],
    ["a pre-candidate", () => preCandidate({ term: 4, config })],
    ["a candidate", () => candidate({ term: 4, config })]
  ])("%s waits for the rest of its election timeout, and no longer", (_, makeNode) => {
    const node = makeNode().waits(beforePauseMillis)
    const restMillis = node.electionDeadlineMillis - node.nowMillis
    const stateAfterPause = node.pauses(pauseMillis).state

    node.waits(restMillis - 1).happens({ _tag: "ElectionDue" })
    expect(node.state).toBe(stateAfterPause)

    node.waits(1).happens({ _tag: "ElectionDue" })
    expect(node.state).not.toBe(stateAfterPause)
    expect(node.role).toBe("PreCandidate")
  })

  it("a follower that has a leader refuses pre-votes for the rest of the election timeout", () => {
    const node = followerOf("n2", { term: 4, config }).waits(beforePauseMillis).pauses(pauseMillis)
    const restMillis = electionTimeoutMillis - beforePauseMillis
    const preVote = Build.preVote({ term: 5, last: Build.beforeFirstEntry })
    expect(node.waits(restMillis - 1).receives("n3", preVote).sent).toMatchObject([
      ["n3", { granted: false }]
    ])
    expect(node.waits(1).receives("n3", preVote).sent).toMatchObject([["n3", { granted: true }]])
  })

  it("a leader does not move the time of a peer's last reply into the future", () => {
    // The reply arrives 4 ms into the reported pause, so adding the whole pause to its time would overshoot.
    const node = leader({ term: 4 }).waits(4)
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    node.waits(1000 - 4).happens({ _tag: "Paused", millis: 1000 })
    expect(node.progress("n2").contactMillis).toBe(node.nowMillis)
  })

  it("a leader still confirms a read that was waiting", () => {
    const node = leader({ term: 4 }).receives("n2", Build.accepted({ term: 4, match: 1 }))
    node.reads(readId).pauses(longPauseMillis).firesHeartbeatTimer()
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(node.actionsOf("ReadsConfirmed")).toMatchObject([{ readIds: [readId] }])
  })

  it("a follower still asks its leader to confirm a read that was waiting", () => {
    const node = followerOf("n2", { term: 4 }).reads(readId).pauses(longPauseMillis).waits(heartbeatMillis)
    expect(node.happens({ _tag: "ReadRetryDue" }).sent).toMatchObject([["n2", { _tag: "ReadIndex" }]])
  })

  it("a leader does not abandon the transfer of its leadership", () => {
    const node = leader({ term: 4 }).happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: Build.id("n2")
    })
    expect(node.pauses(pauseMillis).firesHeartbeatTimer().actionsOf("TransferAbandoned")).toEqual([])
  })
})
