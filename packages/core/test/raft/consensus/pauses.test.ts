/**
 * A node does not count its own pause. See also check-quorum.test.ts and lease.test.ts. The election timeout
 * is 100 ms.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

const config = { preVote: true }

describe("after a pause of its process", () => {
  it.each([
    ["a follower", () => followerOf("n2", { term: 4, config })],
    ["a pre-candidate", () => preCandidate({ term: 4, config })],
    ["a candidate", () => candidate({ term: 4, config })]
  ])("%s waits for the rest of its election timeout, and no longer", (_, make) => {
    const node = make()
    const restMillis = node.waits(60).electionDeadlineMillis - node.nowMillis
    const { state } = node.pauses(5000).waits(restMillis - 1)
    expect(node.happens({ _tag: "ElectionDue" }).state).toBe(state)
    expect(node.waits(1).happens({ _tag: "ElectionDue" }).state).not.toBe(state)
    expect(node.role).toBe("PreCandidate")
  })

  it("a follower protects its leader for the rest of the election timeout", () => {
    const node = followerOf("n2", { term: 4, config }).waits(60).pauses(5000)
    const preVote = Build.preVote({ term: 5, last: Build.start })
    expect(node.waits(39).receives("n3", preVote).sent).toMatchObject([["n3", { granted: false }]])
    expect(node.waits(1).receives("n3", preVote).sent).toMatchObject([["n3", { granted: true }]])
  })

  it("a leader has no contact in the future, even if it has heard a peer as the pause began", () => {
    const node = leader({ term: 4 }).waits(4)
    node.receives("n2", Build.accepted({ term: 4, match: 1 })).waits(996)
    expect(node.happens({ _tag: "Paused", millis: 1000 }).progress("n2").contactMillis).toBe(node.nowMillis)
  })

  it("a leader still confirms the reads that wait", () => {
    const node = leader({ term: 4 }).receives("n2", Build.accepted({ term: 4, match: 1 }))
    node.reads(7).pauses(60_000).heartbeatDue()
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(node.actionsOf("ReadsConfirmed")).toMatchObject([{ readIds: [7] }])
  })

  it("a follower still asks for the reads that wait", () => {
    const node = followerOf("n2", { term: 4 }).reads(7).pauses(60_000).waits(20)
    expect(node.happens({ _tag: "ReadRetryDue" }).sent).toMatchObject([["n2", { _tag: "ReadIndex" }]])
  })

  it("a leader continues to transfer its leadership", () => {
    const node = leader({ term: 4 }).happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: Build.id("n2")
    })
    expect(node.pauses(5000).heartbeatDue().actionsOf("TransferAbandoned")).toEqual([])
  })
})
