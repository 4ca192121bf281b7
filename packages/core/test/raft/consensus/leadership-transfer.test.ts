/** Leadership transfer (thesis, section 3.10). */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { follower, followerOf, leader } from "../../support/consensus/Harness.ts"

const timeoutNow = (term: number) => ({ _tag: "TimeoutNow", term }) as Parameters<Subject["receives"]>[1]

const transfer = (node: Subject, to?: string) =>
  node.happens({
    _tag: "TransferRequested",
    requestId: 1,
    kind: "Manual",
    to: to === undefined ? null : Build.id(to)
  })

const accepted = (node: Subject, peer: string, match: number) =>
  node.receives(peer, Build.accepted({ term: 4, match }))

/** Leads term 4; both peers have its no-op, and it is committed. */
const leading = (given: Partial<Given> = {}): Subject => {
  const node = leader({ term: 4, ...given })
  return accepted(accepted(node, "n2", 1), "n3", 1)
}

describe("a leader transfers its leadership", () => {
  it("immediately to a voter that has the whole log", () => {
    const node = transfer(leading(), "n3")
    expect(node.actionsOf("TransferBegun")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("to a lagging voter only after that has caught up and all entries are committed", () => {
    const node = leading({ voters: 5 }).proposes("a")
    transfer(accepted(node, "n2", 2), "n3")
    expect(node.sent).toEqual([])
    accepted(node, "n3", 2)
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("only after its entries are committed, so that callers get a definite result", () => {
    const node = leading({ voters: 5 }).proposes("a")
    transfer(accepted(node, "n3", 2), "n3")
    expect([node.sent, node.state.commitIndex]).toEqual([[], 1])
  })

  it("to the peer with the longest log if no target is given", () => {
    const node = accepted(leading().proposes("a"), "n3", 2)
    expect(transfer(node).actionsOf("TransferBegun")).toMatchObject([{ to: "n3" }])
  })

  it("and repeats TimeoutNow with each heartbeat, because the message may be lost", () => {
    const node = transfer(leading(), "n3")
    expect(accepted(node, "n2", 1).sent).toEqual([])
    expect(node.waits(20).heartbeatDue().sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("and refuses commands meanwhile", () => {
    const node = transfer(leading(), "n3").proposes("a")
    expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "Transferring" }])
    expect(node.state.log.lastIndex).toBe(1)
  })

  it("and refuses membership changes meanwhile", () => {
    const node = transfer(leading(), "n3").changes({ _tag: "Remove", nodeId: Build.id("n2") })
    expect(node.rejection).toEqual({ _tag: "TransferInProgress", to: "n3" })
  })

  it("and votes for the target, although a quorum has just answered", () => {
    const node = transfer(leading(), "n3")
    const last = { index: 1, term: 4 }
    node.receives("n3", Build.requestVote({ term: 5, last, leadershipTransfer: true }))
    expect([node.role, node.state.votedFor]).toEqual(["Follower", "n3"])
  })
})

describe("a leader abandons a transfer", () => {
  it("after an election timeout, and accepts commands again", () => {
    const node = transfer(leading().proposes("a"), "n3")
    for (let beat = 0; beat < 4; beat++) accepted(node.waits(20), "n2", 2).heartbeatDue()
    expect(node.actionsOf("TransferAbandoned")).toEqual([])
    accepted(node.waits(20), "n2", 2).heartbeatDue()
    expect(node.actionsOf("TransferAbandoned")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.proposes("b").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("also if the target has the whole log but starts no election", () => {
    const node = transfer(leading(), "n3")
    for (let beat = 0; beat < 5; beat++) accepted(node.waits(20), "n2", 1).heartbeatDue()
    expect(node.actionsOf("TransferAbandoned")).toHaveLength(1)
  })

  /** For how long the leader waits, from the moment at which its target has the whole log. */
  const measureWait = (node: Subject): number => {
    const sentMillis = accepted(node, "n3", 2).nowMillis
    while (node.actionsOf("TransferAbandoned").length === 0 && node.nowMillis < 1000)
      accepted(node.waits(20), "n2", 2).heartbeatDue()
    return node.nowMillis - sentMillis
  }

  it("only when the target has had a whole election timeout for its election", () => {
    expect(measureWait(transfer(leading().proposes("a"), "n3").waits(60))).toBe(100)
  })

  it.each([
    [40, 160],
    [400, 200]
  ])("later if its writes take %i ms, but at most two election timeouts later", (writeMillis, waitMillis) => {
    const node = leading().proposes("a").hasWrittenIn(writeMillis, writeMillis)
    expect(measureWait(transfer(node, "n3"))).toBe(waitMillis)
  })

  it("and can start a transfer to another peer", () => {
    const node = transfer(leading().proposes("a"), "n3")
    for (let beat = 0; beat < 5; beat++) accepted(node.waits(20), "n2", 2).heartbeatDue()
    expect(transfer(node, "n2").actionsOf("TransferBegun")).toMatchObject([{ to: "n2" }])
  })
})

describe("a leader refuses a transfer", () => {
  const reason = (node: Subject) => node.actionsOf("TransferRefused")[0]?.reason

  it("to itself, to a learner and to a non-member", () => {
    expect(reason(transfer(leading(), "n1"))).toBe("AlreadyLeader")
    expect(reason(transfer(leading({ learners: 1 }), "n4"))).toBe("NotAVoter")
    expect(reason(transfer(leading(), "n9"))).toBe("NotAVoter")
  })

  it("without answers from a peer", () => {
    expect(reason(transfer(leading().waits(100)))).toBe("NoSuccessor")
    expect(reason(transfer(leader({ term: 4 })))).toBe("NoSuccessor")
    expect(reason(transfer(leader({ term: 4, voters: 1 })))).toBe("NoSuccessor")
  })

  it("without a target if all peers are disconnected", () => {
    const node = leading()
    for (const peer of ["n2", "n3"]) node.happens({ _tag: "PeerLost", peer: Build.id(peer) })
    expect(reason(transfer(node))).toBe("NoSuccessor")
    expect(reason(transfer(accepted(node, "n2", 1)))).toBeUndefined()
  })

  it("while another transfer is in progress, and after it has stepped down", () => {
    expect(reason(transfer(transfer(leading(), "n3"), "n2"))).toBe("InProgress")
    expect(reason(transfer(follower({ term: 4 })))).toBe("NotLeader")
  })
})

describe("a node that receives TimeoutNow", () => {
  it("becomes a candidate immediately, without a pre-vote, and marks its requests as a transfer", () => {
    const node = followerOf("n2", { term: 4, log: [4] }).receives("n2", timeoutNow(4))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 5])
    expect(node.requestsTo("n3")).toMatchObject({ _tag: "RequestVote", leadershipTransfer: true })
  })

  it("requests votes only after its own vote is durable", () => {
    const node = followerOf("n2", { term: 4 }).withSlowDisk().receives("n2", timeoutNow(4))
    expect([node.role, node.requestsTo("n3")]).toEqual(["Candidate", undefined])
  })

  it("ignores the message if it is not from the leader of its term", () => {
    expect(followerOf("n2", { term: 4 }).receives("n3", timeoutNow(4)).role).toBe("Follower")
    expect(followerOf("n2", { term: 4 }).receives("n2", timeoutNow(3)).role).toBe("Follower")
    expect(followerOf("n2", { term: 4 }).receives("n2", timeoutNow(5)).role).toBe("Follower")
  })

  it("ignores the message if it is a learner", () => {
    const learning = Build.membership({ voters: 3, learners: 0 })
    const node = followerOf("n2", {
      term: 4,
      membership: { ...learning, voters: learning.voters.slice(1), learners: learning.voters.slice(0, 1) }
    })
    expect(node.receives("n2", timeoutNow(4)).role).toBe("Follower")
  })

  it("does not mark the requests of its next election as a transfer", () => {
    const node = followerOf("n2", { term: 4, config: { preVote: false } }).receives("n2", timeoutNow(4))
    expect(node.timesOut().requestsTo("n3")).toMatchObject({ leadershipTransfer: false })
  })
})

describe("a leader that removes itself", () => {
  it("sends TimeoutNow to a successor", () => {
    const node = leading().changes({ _tag: "Remove", nodeId: Build.id("n1") })
    accepted(accepted(node, "n2", 2), "n3", 2)
    expect(node.role).toBe("Follower")
    expect(node.sent.map(([, message]) => message)).toEqual([{ _tag: "TimeoutNow", term: 4 }])
  })
})

describe("when a connection breaks during a transfer", () => {
  const loses = (peer: string) =>
    transfer(leading(), "n3").happens({ _tag: "PeerLost", peer: Build.id(peer) })

  it("the leader accepts commands again at once if it was that of the target", () => {
    const node = loses("n3")
    expect(node.actionsOf("TransferAbandoned")).toMatchObject([{ requestId: 1, to: "n3" }])
    expect(node.proposes("a").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("the transfer continues if it was that of another peer", () =>
    expect(loses("n2").actionsOf("TransferAbandoned")).toEqual([]))
})
