/**
 * Lease reads (thesis, section 6.4.1). They are safe because followers promise not to vote while the lease
 * may be valid.
 */
import { describe, expect, it } from "vitest"
import { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { follower, followerOf, leader } from "../../support/consensus/Harness.ts"

const leases = { leaseReads: true, maxClockDriftPercent: 10 }

const readsByLease = (node: Subject, ...readIds: ReadonlyArray<number>): Subject =>
  node.happens({ _tag: "ReadsRequested", readIds, byLease: true })

const answered = (node: Subject) => node.actionsOf("ReadsConfirmed").length > 0

/** Leads term 4 from time 0; the round of its first heartbeat, at time 20, is answered by n2. */
const leasing = (given: Partial<Given> = {}): Subject => {
  const node = leader({ term: 4, config: leases, ...given })
  node
    .receives("n2", Build.accepted({ term: 4, match: 1 }))
    .waits(20)
    .heartbeatDue()
  return node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
}

describe("a leader's lease (thesis, section 6.4.1)", () => {
  it("answers a read at the commit index without a round of heartbeats", () => {
    const node = readsByLease(leasing(), 7)
    expect(node.actions).toEqual([{ _tag: "ReadsConfirmed", readIds: [7], readIndex: 1, byLease: true }])
  })

  it("lasts for an election timeout minus the clock drift", () => {
    expect(answered(readsByLease(leasing().waits(89), 7))).toBe(true)
    expect(answered(readsByLease(leasing().waits(90), 7))).toBe(false)
  })

  it("is not lengthened by a pause of the leader, nor by an answer that has waited during the pause", () => {
    expect(answered(readsByLease(leasing().pauses(90), 7))).toBe(false)
    const node = leasing().waits(20).heartbeatDue().pauses(90)
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 2 }))
    expect(answered(readsByLease(node, 7))).toBe(false)
  })

  it("is kept by a follower that pauses", () => {
    const node = followerOf("n2", { term: 4, config: leases }).waits(200)
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.start })).pauses(99)
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    node.receives("n3", Build.requestVote({ term: 4, last: Build.start }))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 4, granted: false })]])
  })

  it("starts when the round begins, not when the round is answered", () => {
    const node = leader({ term: 4, config: leases }).receives("n2", Build.accepted({ term: 4, match: 1 }))
    node.waits(20).heartbeatDue().waits(60)
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(answered(readsByLease(node.waits(30), 7))).toBe(false)
  })

  it("needs answers of a quorum", () => {
    const node = leasing({ voters: 5 })
    node.receives("n3", Build.accepted({ term: 4, match: 1 }))
    expect(answered(readsByLease(node, 7))).toBe(false)
    node.receives("n3", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(answered(readsByLease(node, 8))).toBe(true)
  })

  it("does not start before the first commit of the term (section 8)", () => {
    const node = leader({ term: 4, config: leases }).waits(20).heartbeatDue()
    node.receives("n2", Build.accepted({ term: 4, match: 0, round: 1 }))
    expect(answered(readsByLease(node, 7))).toBe(false)
  })

  it("is not used after its end: the read waits for a round with a quorum", () => {
    const node = readsByLease(leasing().waits(90), 7)
    expect(node.replicatesTo("n2").at(-1)).toMatchObject({ round: 2 })
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 2 }))
    expect(node.actions).toEqual([{ _tag: "ReadsConfirmed", readIds: [7], readIndex: 1 }])
  })

  it("is used only for reads that request it, and only if leases are enabled", () => {
    expect(answered(leasing().reads(7))).toBe(false)
    const without = leader({ term: 4 }).receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(answered(readsByLease(without.waits(20).heartbeatDue(), 7))).toBe(false)
  })

  it("ends for the rest of the term when the leader starts a leadership transfer", () => {
    const node = leasing().happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: Build.id("n2")
    })
    expect(answered(readsByLease(node, 7))).toBe(false)
    for (let beat = 0; beat < 10; beat++) {
      node.waits(20).heartbeatDue()
      node.receives("n2", Build.accepted({ term: 4, match: 1, round: 2 + beat }))
    }
    expect(answered(readsByLease(node, 8))).toBe(false)
  })

  it("is always valid for a single voter", () => {
    expect(answered(readsByLease(leader({ term: 4, voters: 1, config: leases }).waits(1000), 7))).toBe(true)
  })
})

describe("a follower with leases enabled", () => {
  const request = (term: number, leadershipTransfer = false) =>
    Build.requestVote({ term, last: { index: 9, term: 4 }, leadershipTransfer })

  it("starts no election immediately when the connection to its leader breaks", () => {
    const node = followerOf("n2", { term: 4, config: leases })
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(node.electionDeadlineMillis).toBe(100)
    node.receives("n3", request(5))
    expect(node.state.votedFor).toBeNull()
  })

  it("grants no vote for an election timeout, even if another message has raised its term", () => {
    const node = followerOf("n2", { term: 4, config: leases })
    node.receives("n3", Build.voteReply({ term: 5, granted: false }))
    expect(node.state.currentTerm).toBe(5)
    node.waits(99).receives("n3", request(5))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 5, granted: false })]])
    node.waits(1).receives("n3", request(5))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 5, granted: true })]])
  })

  it("grants a vote to the target of a leadership transfer", () => {
    const node = followerOf("n2", { term: 4, config: leases }).receives("n3", request(5, true))
    expect(node.state.votedFor).toBe("n3")
  })

  it("grants no vote for an election timeout after its start, because it may have promised that before", () => {
    const node = follower({ term: 4, config: leases }).waits(99).receives("n3", request(5))
    expect([node.sent, node.state.currentTerm]).toEqual([[], 4])
    expect(node.waits(1).receives("n3", request(5)).state.votedFor).toBe("n3")
  })
})

describe("invalid lease settings are refused", () => {
  it("leases without CheckQuorum", () => {
    expect(() => new ResolvedConfig({ leaseReads: true, checkQuorum: false })).toThrow(
      "Schema validation failed"
    )
  })

  it("a clock drift that leaves no lease", () => {
    expect(() => new ResolvedConfig({ maxClockDriftPercent: 100 })).toThrow("Schema validation failed")
  })
})
