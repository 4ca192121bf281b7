/**
 * Tests leadership transfer (thesis, section 3.10; `raft/consensus/LeadershipTransfer`). The leader brings a
 * voter, the _target_, up to date, and then sends it `TimeoutNow`, which makes it begin an election.
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. Unless a test says otherwise, the voters are n1, n2 and n3.
 */
import { describe, expect, it } from "vitest"
import type { TimeoutNow } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { follower, followerOf, leader, term } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20
const heartbeatsPerTimeout = electionTimeoutMillis / heartbeatMillis

const timeoutNow = (given: { term: number }): TimeoutNow => ({ _tag: "TimeoutNow", term: term(given.term) })

/** An operator asks `node` to transfer its leadership. Without `to`, the leader chooses the target. */
const transfer = (node: Subject, to?: string) =>
  node.happens({
    _tag: "TransferRequested",
    requestId: 1,
    kind: "Manual",
    to: to === undefined ? null : Build.id(to)
  })

/** Each of `peers` tells the leader of term 4 that it has the log up to the index `match`. */
const acknowledge = (node: Subject, match: number, ...peers: ReadonlyArray<string>): Subject => {
  for (const peer of peers) node.receives(peer, Build.accepted({ term: 4, match }))
  return node
}

// The indexes of the leader's no-op, and of the first command that a test proposes.
const noOpIndex = 1
const commandIndex = 2

/** The leader of term 4. Its log has only its no-op, which n2 and n3 have acknowledged. */
const leading = (given: Partial<Given> = {}): Subject =>
  acknowledge(leader({ term: 4, ...given }), noOpIndex, "n2", "n3")

/** Lets `count` heartbeats pass. n2 acknowledges `match` before each, so that the leader keeps its quorum. */
const runHeartbeats = (
  node: Subject,
  { count, match }: { readonly count: number; readonly match: number }
) => {
  for (let beat = 0; beat < count; beat++)
    acknowledge(node.waits(heartbeatMillis), match, "n2").firesHeartbeatTimer()
}

describe("a leader that transfers its leadership", () => {
  it("sends TimeoutNow immediately to a target that has the whole log", () => {
    const node = transfer(leading(), "n3")
    expect(node.actionsOf("TransferBegun")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.sent).toEqual([["n3", timeoutNow({ term: 4 })]])
  })

  it("sends TimeoutNow as soon as a lagging target has caught up and all entries are committed", () => {
    const node = leading({ voters: 5 }).proposes("a")
    acknowledge(node, commandIndex, "n2")
    transfer(node, "n3")
    expect(node.sent).toEqual([])
    acknowledge(node, commandIndex, "n3")
    expect(node.sent).toEqual([["n3", timeoutNow({ term: 4 })]])
  })

  it("sends no TimeoutNow while the target lags, even if all entries are committed", () => {
    const node = acknowledge(leading().proposes("a"), commandIndex, "n2")
    transfer(node, "n3")
    expect(node.state.commitIndex).toBe(commandIndex)
    expect(node.sent).toEqual([])
  })

  // Otherwise the caller of that command would get no definite result.
  it("sends no TimeoutNow while an entry is uncommitted, although the target has it", () => {
    const node = leading({ voters: 5 }).proposes("a")
    acknowledge(node, commandIndex, "n3")
    transfer(node, "n3")
    expect(node.state.commitIndex).toBe(noOpIndex)
    expect(node.sent).toEqual([])
  })

  it("chooses the peer with the longest log if no target is given", () => {
    const node = acknowledge(leading().proposes("a"), commandIndex, "n3")
    expect(transfer(node).actionsOf("TransferBegun")).toMatchObject([{ to: "n3" }])
  })

  it("repeats TimeoutNow at the next heartbeat and no sooner, because the message may be lost", () => {
    const node = transfer(leading(), "n3")
    expect(acknowledge(node, noOpIndex, "n2").sent).toEqual([])
    expect(node.waits(heartbeatMillis).firesHeartbeatTimer().sent).toEqual([["n3", timeoutNow({ term: 4 })]])
  })

  it("refuses commands", () => {
    const node = transfer(leading(), "n3").proposes("a")
    expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "Transferring" }])
    expect(node.state.log.lastIndex).toBe(noOpIndex)
  })

  it("refuses membership changes", () => {
    const node = transfer(leading(), "n3").changes({ _tag: "Remove", nodeId: Build.id("n2") })
    expect(node.rejection).toEqual({ _tag: "TransferInProgress", to: "n3" })
  })

  it("votes for the target, although a leader that a quorum has just answered normally ignores candidates", () => {
    const node = transfer(leading(), "n3")
    const last = { index: noOpIndex, term: 4 }
    node.receives("n3", Build.requestVote({ term: 5, last, leadershipTransfer: true }))
    expect([node.role, node.state.votedFor]).toEqual(["Follower", "n3"])
  })
})

describe("a leader abandons a transfer", () => {
  it("after an election timeout if the target does not catch up, and accepts commands again", () => {
    const node = transfer(leading().proposes("a"), "n3")
    runHeartbeats(node, { count: heartbeatsPerTimeout - 1, match: commandIndex })
    expect(node.actionsOf("TransferAbandoned")).toEqual([])
    runHeartbeats(node, { count: 1, match: commandIndex })
    expect(node.actionsOf("TransferAbandoned")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.proposes("b").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("after an election timeout if the target has the whole log but starts no election", () => {
    const node = transfer(leading(), "n3")
    runHeartbeats(node, { count: heartbeatsPerTimeout, match: noOpIndex })
    expect(node.actionsOf("TransferAbandoned")).toHaveLength(1)
  })

  /**
   * Lets the target, n3, catch up now, and returns the time from then until the leader abandons the transfer.
   */
  const catchUpAndTimeUntilAbandoned = (node: Subject): number => {
    acknowledge(node, commandIndex, "n3")
    const caughtUpMillis = node.nowMillis
    // This limit ends the loop if the leader never gives up.
    const limitMillis = 10 * electionTimeoutMillis
    while (node.actionsOf("TransferAbandoned").length === 0 && node.nowMillis < limitMillis)
      runHeartbeats(node, { count: 1, match: commandIndex })
    return node.nowMillis - caughtUpMillis
  }

  it("only when a target that was slow to catch up has had a whole election timeout for its election", () => {
    const catchUpMillis = 0.6 * electionTimeoutMillis
    const node = transfer(leading().proposes("a"), "n3").waits(catchUpMillis)
    expect(catchUpAndTimeUntilAbandoned(node)).toBe(electionTimeoutMillis)
  })

  // If its last two writes were slow, the leader allows the time of four writes for the election.
  it.each([
    { writeMillis: 40, waitMillis: 4 * 40 },
    { writeMillis: 400, waitMillis: 2 * electionTimeoutMillis }
  ])(
    "later if its writes take $writeMillis ms, but after at most two election timeouts",
    ({ writeMillis, waitMillis }) => {
      const node = leading().proposes("a").reportsWriteTimes(writeMillis, writeMillis)
      expect(catchUpAndTimeUntilAbandoned(transfer(node, "n3"))).toBe(waitMillis)
    }
  )

  it("and can then begin a transfer to another peer", () => {
    const node = transfer(leading().proposes("a"), "n3")
    runHeartbeats(node, { count: heartbeatsPerTimeout, match: commandIndex })
    expect(transfer(node, "n2").actionsOf("TransferBegun")).toMatchObject([{ to: "n2" }])
  })
})

describe("a request for a transfer is refused", () => {
  /** Requests a transfer, and returns why it is refused, or `undefined` if it is not. */
  const findTransferRefusal = (node: Subject, to?: string) =>
    transfer(node, to).actionsOf("TransferRefused")[0]?.reason

  it("if the target is the leader itself", () => {
    expect(findTransferRefusal(leading(), "n1")).toBe("AlreadyLeader")
  })

  it("if the target is a learner, or not a member", () => {
    expect(findTransferRefusal(leading({ learners: 1 }), "n4")).toBe("NotAVoter")
    expect(findTransferRefusal(leading(), "n9")).toBe("NotAVoter")
  })

  it.each([
    ["no peer has answered for an election timeout", () => leading().waits(electionTimeoutMillis)],
    ["no peer has answered this leader yet", () => leader({ term: 4 })],
    ["the leader is the only voter", () => leader({ term: 4, voters: 1 })]
  ])("if it names no target, and %s", (_, makeNode) => {
    expect(findTransferRefusal(makeNode())).toBe("NoSuccessor")
  })

  it("if it names no target and all peers are disconnected, until one answers again", () => {
    const node = leading()
    for (const peer of ["n2", "n3"]) node.happens({ _tag: "PeerLost", peer: Build.id(peer) })
    expect(findTransferRefusal(node)).toBe("NoSuccessor")
    acknowledge(node, noOpIndex, "n2")
    expect(findTransferRefusal(node)).toBeUndefined()
  })

  it("while another transfer is in progress", () => {
    const node = transfer(leading(), "n3")
    expect(findTransferRefusal(node, "n2")).toBe("InProgress")
  })

  it("by a follower, and by a leader that has stepped down", () => {
    expect(findTransferRefusal(follower({ term: 4 }))).toBe("NotLeader")
    const deposed = leading().receives("n2", Build.staleTerm(5))
    expect(findTransferRefusal(deposed)).toBe("NotLeader")
  })
})

describe("a node that receives TimeoutNow", () => {
  it("becomes a candidate immediately, without a pre-vote, and marks its requests as a transfer", () => {
    const node = followerOf("n2", { term: 4, log: [4] }).receives("n2", timeoutNow({ term: 4 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 5])
    expect(node.voteRequestFor("n3")).toMatchObject({ _tag: "RequestVote", leadershipTransfer: true })
  })

  it("requests no votes while its own vote is not durable", () => {
    const node = followerOf("n2", { term: 4 })
      .withSlowDisk()
      .receives("n2", timeoutNow({ term: 4 }))
    expect([node.role, node.voteRequestFor("n3")]).toEqual(["Candidate", undefined])
  })

  it("ignores the message if it is not from the leader of its term", () => {
    expect(followerOf("n2", { term: 4 }).receives("n3", timeoutNow({ term: 4 })).role).toBe("Follower")
    expect(followerOf("n2", { term: 4 }).receives("n2", timeoutNow({ term: 3 })).role).toBe("Follower")
    expect(followerOf("n2", { term: 4 }).receives("n2", timeoutNow({ term: 5 })).role).toBe("Follower")
  })

  it("ignores the message if it is a learner", () => {
    const node = followerOf("n2", {
      term: 4,
      membership: {
        _tag: "Simple",
        voters: [Build.voter("n2"), Build.voter("n3")],
        learners: [Build.voter("n1")]
      }
    })
    expect(node.receives("n2", timeoutNow({ term: 4 })).role).toBe("Follower")
  })

  it("does not mark the requests of its next election as a transfer", () => {
    const node = followerOf("n2", { term: 4, config: { preVote: false } }).receives(
      "n2",
      timeoutNow({ term: 4 })
    )
    expect(node.timesOut().voteRequestFor("n3")).toMatchObject({ leadershipTransfer: false })
  })
})

describe("a leader that removes itself", () => {
  it("steps down and sends TimeoutNow to a successor when the removal is committed", () => {
    const node = leading().changes({ _tag: "Remove", nodeId: Build.id("n1") })
    acknowledge(node, node.state.log.lastIndex, "n2", "n3")
    expect(node.role).toBe("Follower")
    expect(node.sent.map(([, message]) => message)).toEqual([timeoutNow({ term: 4 })])
  })
})

describe("a leader whose connection to a peer breaks during a transfer", () => {
  const transferringToN3 = () => transfer(leading(), "n3")

  it("abandons the transfer and accepts commands at once if that peer is the target", () => {
    const node = transferringToN3().happens({ _tag: "PeerLost", peer: Build.id("n3") })
    expect(node.actionsOf("TransferAbandoned")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.proposes("a").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("continues the transfer if that peer is not the target", () => {
    const node = transferringToN3().happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(node.actionsOf("TransferAbandoned")).toEqual([])
  })
})
