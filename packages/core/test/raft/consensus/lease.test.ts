/**
 * Tests lease reads (thesis, section 6.4.1; `raft/consensus/Lease`). A leader numbers its _rounds_ of
 * heartbeats, and peers echo the number in their answers. Once a quorum has answered a round, the leader has
 * a _lease_, during which it confirms reads without asking its peers. That is safe because a follower that
 * hears from a leader promises not to vote for an election timeout.
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. Unless a test says otherwise, the voters are n1, n2 and n3.
 */
import { describe, expect, it } from "vitest"
import { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { follower, followerOf, leader } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

const leases = { leaseReads: true, maxClockDriftPercent: 10 }
/** The election timeout, less the 10 % of clock drift. */
const leaseMillis = 90

// Arbitrary ids for the first and the second read of a test.
const readId = 7
const secondReadId = 8

/** Requests a read that the leader may confirm by its lease. */
const readByLease = (node: Subject, id = readId): Subject =>
  node.happens({ _tag: "ReadsRequested", readIds: [id], byLease: true })

/** Requests such a read, and returns whether the leader confirms it at once. */
const confirmsByLease = (node: Subject, id = readId): boolean =>
  readByLease(node, id).actionsOf("ReadsConfirmed").length > 0

/** A peer's answer to `round`, which acknowledges the no-op of term 4. Round 0 precedes the heartbeats. */
const answerTo = ({ round }: { round: number }) => Build.accepted({ term: 4, match: 1, round })

/**
 * The leader of term 4, which has just begun round 1. n2 has acknowledged its no-op and answered the round.
 */
const leaderWithLease = (given: Partial<Given> = {}): Subject =>
  leader({ term: 4, config: leases, ...given })
    .receives("n2", answerTo({ round: 0 }))
    .waits(heartbeatMillis)
    .firesHeartbeatTimer()
    .receives("n2", answerTo({ round: 1 }))

describe("a leader's lease (thesis, section 6.4.1)", () => {
  it("confirms a read at the commit index without a round of heartbeats", () => {
    const node = readByLease(leaderWithLease())
    expect(node.actions).toEqual([{ _tag: "ReadsConfirmed", readIds: [readId], readIndex: 1, byLease: true }])
  })

  it("lasts for an election timeout minus the clock drift", () => {
    expect(confirmsByLease(leaderWithLease().waits(leaseMillis - 1))).toBe(true)
    expect(confirmsByLease(leaderWithLease().waits(leaseMillis))).toBe(false)
  })

  it("is not lengthened by a pause of the leader's process", () => {
    expect(confirmsByLease(leaderWithLease().pauses(leaseMillis))).toBe(false)
  })

  it("is not renewed by an answer that has waited during a pause of the leader's process", () => {
    const node = leaderWithLease().waits(heartbeatMillis).firesHeartbeatTimer().pauses(leaseMillis)
    node.receives("n2", answerTo({ round: 2 }))
    expect(confirmsByLease(node)).toBe(false)
  })

  it("starts when the round begins, not when the round is answered", () => {
    const answerDelayMillis = 60
    const node = leader({ term: 4, config: leases }).receives("n2", answerTo({ round: 0 }))
    node.waits(heartbeatMillis).firesHeartbeatTimer()
    node.waits(answerDelayMillis).receives("n2", answerTo({ round: 1 }))
    node.waits(leaseMillis - answerDelayMillis)
    expect(confirmsByLease(node)).toBe(false)
  })

  it("starts only when a quorum has answered the round", () => {
    const node = leaderWithLease({ voters: 5 })
    // This answer commits the no-op, but round 1 still has only two of five voters, n1 and n2.
    node.receives("n3", answerTo({ round: 0 }))
    expect(confirmsByLease(node)).toBe(false)
    node.receives("n3", answerTo({ round: 1 }))
    expect(confirmsByLease(node, secondReadId)).toBe(true)
  })

  it("does not start before the first commit of the term (paper, section 8)", () => {
    const node = leader({ term: 4, config: leases }).waits(heartbeatMillis).firesHeartbeatTimer()
    node.receives("n2", Build.accepted({ term: 4, match: 0, round: 1 }))
    expect(confirmsByLease(node)).toBe(false)
  })

  it("is not used after its end, so a read waits until a quorum has answered a new round", () => {
    const node = readByLease(leaderWithLease().waits(leaseMillis))
    expect(node.takeAppendsTo("n2").at(-1)).toMatchObject({ round: 2 })
    node.receives("n2", answerTo({ round: 2 }))
    expect(node.actions).toEqual([{ _tag: "ReadsConfirmed", readIds: [readId], readIndex: 1 }])
  })

  it("is not used for a read that does not ask for it", () => {
    expect(leaderWithLease().reads(readId).actionsOf("ReadsConfirmed")).toEqual([])
  })

  it("is not used unless leaseReads is on", () => {
    const node = leader({ term: 4 }).receives("n2", answerTo({ round: 0 }))
    node.waits(heartbeatMillis).firesHeartbeatTimer()
    expect(confirmsByLease(node)).toBe(false)
    // With `leaseReads`, this answer would start the lease.
    node.receives("n2", answerTo({ round: 1 }))
    expect(confirmsByLease(node, secondReadId)).toBe(false)
  })

  it("ends for the rest of the term when the leader asks another voter to take over", () => {
    const node = leaderWithLease().happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: Build.id("n2")
    })
    expect(confirmsByLease(node)).toBe(false)

    // Ten more rounds take two election timeouts, so the transfer is abandoned in between.
    let isAbandoned = false
    for (let round = 2; round <= 11; round++) {
      node.waits(heartbeatMillis).firesHeartbeatTimer()
      if (node.actionsOf("TransferAbandoned").length > 0) isAbandoned = true
      node.receives("n2", answerTo({ round }))
    }
    expect(isAbandoned).toBe(true)
    expect(node.role).toBe("Leader")
    expect(confirmsByLease(node, secondReadId)).toBe(false)
  })

  it("needs no renewal if the leader is the only voter", () => {
    const node = leader({ term: 4, voters: 1, config: leases }).waits(10 * electionTimeoutMillis)
    expect(confirmsByLease(node)).toBe(true)
  })
})

describe("a follower with leases enabled", () => {
  /**
   * A request from a candidate whose log is ahead of the follower's, so that the log is no reason to refuse.
   */
  const voteRequest = Build.requestVote({ term: 5, last: { index: 9, term: 4 } })

  it("keeps its election deadline and grants no vote when the connection to its leader breaks", () => {
    const node = followerOf("n2", { term: 4, config: leases })
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(node.electionDeadlineMillis).toBe(electionTimeoutMillis)
    node.receives("n3", voteRequest)
    expect(node.state.votedFor).toBeNull()
  })

  it("grants no vote within an election timeout of a heartbeat, even after a pause of its process", () => {
    // The promise that the node makes at its start is over before the heartbeat arrives.
    const node = followerOf("n2", { term: 4, config: leases }).waits(2 * electionTimeoutMillis)
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.beforeFirstEntry }))
    node.pauses(electionTimeoutMillis - 1)
    // Without its connection to the leader, the promise is the only reason to refuse.
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    node.receives("n3", Build.requestVote({ term: 4, last: Build.beforeFirstEntry }))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 4, granted: false })]])
  })

  it("grants no vote for an election timeout, even if another message has raised its term", () => {
    const node = followerOf("n2", { term: 4, config: leases })
    node.receives("n3", Build.voteReply({ term: 5, granted: false }))
    expect(node.state.currentTerm).toBe(5)
    node.waits(electionTimeoutMillis - 1).receives("n3", voteRequest)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 5, granted: false })]])
    node.waits(1).receives("n3", voteRequest)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 5, granted: true })]])
  })

  it("grants a vote to the target of a leadership transfer", () => {
    const node = followerOf("n2", { term: 4, config: leases })
    node.receives("n3", { ...voteRequest, leadershipTransfer: true })
    expect(node.state.votedFor).toBe("n3")
  })

  it("grants no vote for an election timeout after its start, because it may have promised that before", () => {
    const node = follower({ term: 4, config: leases })
    node.waits(electionTimeoutMillis - 1).receives("n3", voteRequest)
    expect([node.sent, node.state.currentTerm]).toEqual([[], 4])
    node.waits(1).receives("n3", voteRequest)
    expect(node.state.votedFor).toBe("n3")
  })
})

describe("the settings are refused", () => {
  it("if they enable leases without CheckQuorum", () => {
    expect(() => new ResolvedConfig({ leaseReads: true, checkQuorum: false })).toThrow(
      "Schema validation failed"
    )
  })

  it("if the clock drift leaves no time for a lease", () => {
    expect(() => new ResolvedConfig({ maxClockDriftPercent: 100 })).toThrow("Schema validation failed")
  })
})
