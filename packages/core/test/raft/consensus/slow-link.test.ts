/**
 * Tests the rules that keep a leader in office while a long message crosses a slow link, and holds up the
 * heartbeats and replies behind it.
 *
 * Each 32 KiB (`contactBytes`) of such a message that arrive are a _part_. A part shows that its sender is
 * alive, so it postpones elections and a leader's stepping down. It must do nothing more, because it may have
 * been sent long ago: it confirms no read, and extends no lease.
 *
 * A _round_ is a counter that every append carries and every reply echoes. A _probe_ is an append with which
 * the leader searches for the index up to which a peer's log matches its own.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`). Its clock begins at 0.
 */
import { assert, describe, expect, it } from "vitest"
import { isLeader } from "../../../src/internal/raft/consensus/NodeState.ts"
import * as SlowLink from "../../../src/internal/raft/consensus/SlowLink.ts"
import * as StepDown from "../../../src/internal/raft/consensus/StepDown.ts"
import { contactBytes } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

/** The current term in all tests, unless they name another. */
const term = 4

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

/** A node ignores a part that arrives sooner than this after a message or another part. */
const partGapMillis = heartbeatMillis / 2

/** A silence that ends shortly before the election timeout. */
const silenceMillis = 90

/** A part of a long message from `peer` arrives. */
const receivesPart = (node: Subject, peer = "n2") => node.happens({ _tag: "Receiving", peer })

const heartbeat = ({ round }: { readonly round: number }) =>
  Build.appendEntries({ term, prev: Build.beforeFirstEntry, round })

/** Whether the node grants a pre-vote to n3, whose log is longer than its own. */
const grantsPreVote = (node: Subject): boolean =>
  node
    .receives("n3", Build.preVote({ term: term + 1, last: { index: 9, term } }))
    .sent.some(([, reply]) => reply._tag === "PreVoteReply" && reply.granted)

/** A leader whose no-op n2 has just acknowledged. */
const leading = (given: Partial<Given> = {}) =>
  leader({ term, ...given }).receives("n2", Build.accepted({ term, match: 1 }))

/** Checks that the node does not want to hear of a part from `peer`, and that such a part changes nothing. */
const expectIgnored = (node: Subject, peer: string) => {
  const { state } = node
  expect(SlowLink.needsContact(state, peer, node.nowMillis)).toBe(false)
  expect(receivesPart(node, peer).state).toBe(state)
  expect(node.actions).toEqual([])
}

describe("a follower that receives a part of its leader's message", () => {
  /** The value of `sent` if the follower has sent its leader just one acknowledgement, with these fields. */
  const acknowledgement = (fields: { readonly matchIndex: number; readonly round: number }) => [
    ["n2", { _tag: "AppendEntriesAccepted", ...fields }]
  ]

  it("restarts its election timer", () => {
    const node = followerOf("n2", { term })
    const { electionDeadlineMillis } = node
    expect(receivesPart(node.waits(silenceMillis)).electionDeadlineMillis).toBe(
      electionDeadlineMillis + silenceMillis
    )
  })

  it("refuses pre-votes for another election timeout, because its leader is alive", () => {
    const node = receivesPart(followerOf("n2", { term }).waits(silenceMillis))
    expect(grantsPreVote(node.waits(electionTimeoutMillis - 1))).toBe(false)
    expect(grantsPreVote(node.waits(1))).toBe(true)
  })

  it("does not advance the time of its last contact with a leader, which would make it look up to date", () => {
    const node = receivesPart(followerOf("n2", { term }).waits(silenceMillis))
    expect(StepDown.lastContactMillis(node.state, node.nowMillis)).toBe(0)
  })

  it("acknowledges only durable entries, and queues no further reply behind its disk", () => {
    const node = followerOf("n2", { term, log: [4] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term, prev: { index: 1, term }, entries: [4], round: 3 }))
    // Entry 2 is not durable yet. When it is, only the append itself gets a reply, and not the part as well.
    expect(receivesPart(node.waits(partGapMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 1, round: 3 })
    )
    expect(node.persists().sent).toMatchObject(acknowledgement({ matchIndex: 2, round: 3 }))
    expect(receivesPart(node.waits(partGapMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 2, round: 3 })
    )
  })

  it("sends nothing before its term is durable", () => {
    const node = follower({ term: 3 })
      .withSlowDisk()
      .receives("n2", heartbeat({ round: 1 }))
    expect(receivesPart(node.waits(partGapMillis)).sent).toEqual([])
  })

  it("repeats the newest round that arrived in a whole message", () => {
    const node = followerOf("n2", { term })
      .receives("n2", heartbeat({ round: 7 }))
      .receives("n2", heartbeat({ round: 5 }))
    node.receives("n2", Build.commitNotice({ term, commit: 0 }))
    expect(receivesPart(node.waits(partGapMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 0, round: 7 })
    )
    expect(receivesPart(node.waits(partGapMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 0, round: 7 })
    )
  })

  it("repeats neither the round nor the acknowledged index from an earlier term", () => {
    const node = followerOf("n2", { term, log: [4] }).receives("n2", heartbeat({ round: 7 }))
    node.receives("n2", Build.commitNotice({ term: 5, commit: 0 }))
    expect(receivesPart(node.waits(partGapMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 0, round: 0 })
    )
  })

  it("sends a reply that counts as contact even if it is new to the leader and has only rejected appends", () => {
    // This test has two nodes, and each knows the other as n2. The follower connects with a new data
    // directory, so the leader ignores all replies to rounds before `firstRound`.
    const oldDirectory = 1
    const newDirectory = 2
    const leaderNode = leader({ term, log: [3, 3] })
      .peerConnects("n2", oldDirectory)
      .peerConnects("n2", newDirectory)
    const { firstRound } = leaderNode.progress("n2")
    expect(firstRound).toBeGreaterThan(0)

    // The follower rejects the probe, but must remember its round for the reply to a part.
    const node = follower({ term, log: [1] }).receives("n2", leaderNode.takeAppendsTo("n2")[0]!)
    expect(node.sent).toMatchObject([["n2", { _tag: "AppendEntriesRejected" }]])
    expect(receivesPart(node.waits(silenceMillis)).sent).toMatchObject(
      acknowledgement({ matchIndex: 0, round: firstRound })
    )

    // The leader notes the contact, but goes on probing.
    const [, reply] = node.sent[0]!
    leaderNode.waits(silenceMillis).receives("n2", reply)
    expect(leaderNode.progress("n2")).toMatchObject({ contactMillis: leaderNode.nowMillis, mode: "Probe" })
  })
})

describe("a leader that receives a part of a follower's message", () => {
  it("stays in office for another election timeout", () => {
    const node = receivesPart(leading().waits(silenceMillis))
    expect(node.waits(electionTimeoutMillis - 1).firesHeartbeatTimer().role).toBe("Leader")
    expect(node.waits(1).firesHeartbeatTimer().role).toBe("Follower")
  })

  it("steps down if it does not form a majority with that follower", () => {
    const node = receivesPart(leading({ voters: 5 }).waits(silenceMillis))
    expect(node.waits(electionTimeoutMillis - silenceMillis).firesHeartbeatTimer().role).toBe("Follower")
  })

  it("refuses pre-votes for another election timeout", () => {
    const node = receivesPart(leading().waits(silenceMillis))
    expect(grantsPreVote(node.waits(electionTimeoutMillis - 1))).toBe(false)
    expect(grantsPreVote(node.waits(1))).toBe(true)
  })

  it("does not count its own pause as silence since that part", () => {
    const beforePauseMillis = 60
    const afterPauseMillis = electionTimeoutMillis - beforePauseMillis
    const node = receivesPart(leading().waits(silenceMillis)).waits(beforePauseMillis).pauses(5000)
    expect(node.waits(afterPauseMillis - 1).firesHeartbeatTimer().role).toBe("Leader")
    expect(node.waits(1).firesHeartbeatTimer().role).toBe("Follower")
  })

  it("confirms a read only when the follower has answered its round", () => {
    const node = receivesPart(leading().reads(7).waits(partGapMillis))
    expect(node.actions).toEqual([])
    expect(node.receives("n2", Build.accepted({ term, match: 1, round: 0 })).actions).toEqual([])
    node.receives("n2", Build.accepted({ term, match: 1, round: 1 }))
    expect(node.actionsOf("ReadsConfirmed")).toMatchObject([{ readIds: [7] }])
  })

  it("does not extend its lease, even if the follower also repeats an acknowledgement", () => {
    const reply = Build.accepted({ term, match: 1, round: 1 })
    const read = { _tag: "ReadsRequested", readIds: [7], byLease: true } as const
    const node = leading({ config: { leaseReads: true, maxClockDriftPercent: 10 } })
    // The answered heartbeat at 0 ms gives a lease until 90 ms: the election timeout, less 10% for drift.
    node.firesHeartbeatTimer().receives("n2", reply).waits(80).firesHeartbeatTimer()
    // The part and the repeated acknowledgement arrive at 80 ms.
    receivesPart(node).receives("n2", reply)

    // The lease still ends at 90 ms: it serves a read at 89 ms, and none a millisecond later.
    expect(node.waits(9).happens(read).actionsOf("ReadsConfirmed")).toHaveLength(1)
    expect(node.waits(1).happens(read).actionsOf("ReadsConfirmed")).toEqual([])
  })

  it("does not advance the time of its last contact with a quorum, which would make it look up to date", () => {
    const node = receivesPart(leading().waits(silenceMillis))
    expect(StepDown.lastContactMillis(node.state, node.nowMillis)).toBe(node.nowMillis - silenceMillis)
  })
})

describe("a part of a message is ignored", () => {
  it.each([
    ["a follower of another leader", () => followerOf("n3", { term }), "n2"],
    ["a follower without a leader", () => follower({ term }), "n2"],
    ["a pre-candidate", () => preCandidate({ term }), "n2"],
    ["a candidate", () => candidate({ term }), "n2"],
    ["a leader if the sender is not a member", leading, "n9"]
  ])("by %s", (_, makeNode, peer) => expectIgnored(makeNode().waits(50), peer))

  it.each([
    ["follower", () => followerOf("n2", { term })],
    ["leader", leading]
  ])("by a %s for half a heartbeat interval after a message or another part", (_, makeNode) => {
    const node = makeNode()
    // The first pass measures from a whole message, and the second from the part that ends the first pass.
    for (let part = 0; part < 2; part++) {
      expectIgnored(node.waits(partGapMillis - 1), "n2")
      const { state } = node.waits(1)
      expect(receivesPart(node).state).not.toBe(state)
    }
  })
})

describe("a probe", () => {
  /** A leader with unsent commands of these sizes, which must probe n2 because their connection broke. */
  const probing = (...commandSizes: ReadonlyArray<number>) => {
    const node = leading()
    for (const bytes of commandSizes) node.proposes("x".repeat(bytes))
    return node.happens({ _tag: "PeerLost", peer: "n2" })
  }
  /** Sends the appends that are due for n2, and returns the number of entries in each. */
  const entriesPerAppend = (node: Subject) =>
    node
      .takeAppendsTo("n2")
      .flatMap((message) => (message._tag === "AppendEntries" ? [Build.termsOf(message.blocks).length] : []))

  it("carries its entries if they have less than 32 KiB", () => {
    // The 200 bytes leave room for the entry's header.
    expect(entriesPerAppend(probing(contactBytes - 200))).toEqual([1])
  })

  it("leaves out entries of more than 32 KiB in total, which follow when it is accepted", () => {
    const node = probing(contactBytes / 2, contactBytes / 2)
    expect(entriesPerAppend(node)).toEqual([0])
    expect(entriesPerAppend(node.firesHeartbeatTimer())).toEqual([0])
    expect(entriesPerAppend(node.receives("n2", Build.accepted({ term, match: 1 })))).toEqual([2])
  })
})

// The delivered index is the last entry that has crossed the links to a majority, whether or not it is
// durable there. Connections are ordered, so a peer that answers a heartbeat has received all entries that
// were sent before it.
describe("the delivered index", () => {
  const deliveredIndex = ({ state }: Subject) => {
    assert(isLeader(state))
    return SlowLink.deliveredIndex(state)
  }
  /** The peer answers the heartbeat of `round`, while only the no-op is durable on its disk. */
  const answersRound = (node: Subject, peer: string, { round }: { readonly round: number }) =>
    node.receives(peer, Build.accepted({ term, match: 1, round }))

  it("is the commit index until a heartbeat is answered, and then the last entry before that heartbeat", () => {
    // The heartbeat of round 1 follows "a", at index 2, and that of round 2 follows "b", at index 3.
    const node = leading()
      .proposes("a")
      .firesHeartbeatTimer()
      .proposes("b")
      .firesHeartbeatTimer()
      .proposes("c")
    node.takeAppendsTo("n2")
    expect(deliveredIndex(node)).toBe(1)
    expect(deliveredIndex(answersRound(node, "n2", { round: 1 }))).toBe(2)
    expect(deliveredIndex(answersRound(node, "n2", { round: 2 }))).toBe(3)
  })

  it("needs the answers of a majority", () => {
    // n3 acknowledges the no-op too, so that both n2 and n3 are past probing.
    const node = answersRound(leading({ voters: 5 }), "n3", { round: 0 })
      .proposes("a")
      .firesHeartbeatTimer()
    for (const peer of ["n2", "n3"]) node.takeAppendsTo(peer)
    expect(deliveredIndex(answersRound(node, "n2", { round: 1 }))).toBe(1)
    expect(deliveredIndex(answersRound(node, "n3", { round: 1 }))).toBe(2)
  })

  it("excludes entries that a full window has held back", () => {
    const node = leading({ config: { maxInflightEntries: 1 } })
    node.proposes("a").takeAppendsTo("n2")
    node.proposes("b").firesHeartbeatTimer().takeAppendsTo("n2")
    expect(deliveredIndex(answersRound(node, "n2", { round: 1 }))).toBe(2)
  })

  it("is the last index of a single voter, whose disk may be behind", () => {
    expect(deliveredIndex(leader({ term, voters: 1 }).withSlowDisk().proposes("a"))).toBe(2)
  })
})
