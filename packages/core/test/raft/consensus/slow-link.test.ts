/**
 * The parts of a long message count as contact, and as nothing more. An election timeout is 100 ms, and a
 * heartbeat interval 20 ms.
 */
import { assert, describe, expect, it } from "vitest"
import { isLeader } from "../../../src/internal/raft/consensus/NodeState.ts"
import * as SlowLink from "../../../src/internal/raft/consensus/SlowLink.ts"
import * as StepDown from "../../../src/internal/raft/consensus/StepDown.ts"
import { contactBytes } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

const term = 4

const receivesPart = (node: Subject, peer = "n2") => node.happens({ _tag: "Receiving", peer })

const heartbeat = (round: number) => Build.appendEntries({ term, prev: Build.start, round })

const grantsPreVote = (node: Subject): boolean =>
  node
    .receives("n3", Build.preVote({ term: term + 1, last: { index: 9, term } }))
    .sent.some(([, reply]) => reply._tag === "PreVoteReply" && reply.granted)

/** A leader whose no-op n2 has just acknowledged. */
const leading = (given: Partial<Given> = {}) =>
  leader({ term, ...given }).receives("n2", Build.accepted({ term, match: 1 }))

const expectIgnored = (node: Subject, peer: string) => {
  const { state } = node
  expect(SlowLink.needsContact(state, peer, node.nowMillis)).toBe(false)
  expect(receivesPart(node, peer).state).toBe(state)
  expect(node.actions).toEqual([])
}

describe("a follower that receives a part of its leader's message", () => {
  const acknowledgement = (matchIndex: number, round: number) => [
    ["n2", { _tag: "AppendEntriesAccepted", matchIndex, round }]
  ]

  it("restarts its election timer", () => {
    const node = followerOf("n2", { term })
    const { electionDeadlineMillis } = node
    expect(receivesPart(node.waits(90)).electionDeadlineMillis).toBe(electionDeadlineMillis + 90)
  })

  it("protects its leader for another election timeout", () => {
    const node = receivesPart(followerOf("n2", { term }).waits(90))
    expect(grantsPreVote(node.waits(99))).toBe(false)
    expect(grantsPreVote(node.waits(1))).toBe(true)
  })

  it("does not look up to date", () => {
    const node = receivesPart(followerOf("n2", { term }).waits(90))
    expect(StepDown.lastContactMillis(node.state, node.nowMillis)).toBe(0)
  })

  it("acknowledges only durable entries, and queues no further reply behind its disk", () => {
    const node = followerOf("n2", { term, log: [4] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term, prev: { index: 1, term }, entries: [4], round: 3 }))
    expect(receivesPart(node.waits(10)).sent).toMatchObject(acknowledgement(1, 3))
    expect(node.persists().sent).toMatchObject(acknowledgement(2, 3))
    expect(receivesPart(node.waits(10)).sent).toMatchObject(acknowledgement(2, 3))
  })

  it("sends nothing before its term is durable", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", heartbeat(1))
    expect(receivesPart(node.waits(10)).sent).toEqual([])
  })

  it("repeats the newest round that arrived in a whole message", () => {
    const node = followerOf("n2", { term }).receives("n2", heartbeat(7)).receives("n2", heartbeat(5))
    node.receives("n2", Build.commitNotice({ term, commit: 0 }))
    expect(receivesPart(node.waits(10)).sent).toMatchObject(acknowledgement(0, 7))
    expect(receivesPart(node.waits(10)).sent).toMatchObject(acknowledgement(0, 7))
  })

  it("repeats neither the round nor the index of an earlier term", () => {
    const node = followerOf("n2", { term, log: [4] }).receives("n2", heartbeat(7))
    node.receives("n2", Build.commitNotice({ term: 5, commit: 0 }))
    expect(receivesPart(node.waits(10)).sent).toMatchObject(acknowledgement(0, 0))
  })

  it("keeps the leader in office even if it is new to that leader and has only rejected appends", () => {
    const sender = leader({ term, log: [3, 3] })
      .meets("n2", 1)
      .meets("n2", 2)
    const { firstRound } = sender.progress("n2")
    expect(firstRound).toBeGreaterThan(0)
    const node = follower({ term, log: [1] }).receives("n2", sender.replicatesTo("n2")[0]!)
    expect(node.sent).toMatchObject([["n2", { _tag: "AppendEntriesRejected" }]])
    expect(receivesPart(node.waits(90)).sent).toMatchObject(acknowledgement(0, firstRound))
    sender.waits(90).receives("n2", node.sent[0]![1])
    expect(sender.progress("n2")).toMatchObject({ contactMillis: sender.nowMillis, mode: "Probe" })
  })
})

describe("a leader that receives a part of a follower's message", () => {
  it("stays in office for another election timeout", () => {
    const node = receivesPart(leading().waits(90))
    expect(node.waits(99).heartbeatDue().role).toBe("Leader")
    expect(node.waits(1).heartbeatDue().role).toBe("Follower")
  })

  it("steps down if the two do not form a majority", () => {
    const node = receivesPart(leading({ voters: 5 }).waits(90))
    expect(node.waits(10).heartbeatDue().role).toBe("Follower")
  })

  it("refuses pre-votes for another election timeout", () => {
    const node = receivesPart(leading().waits(90))
    expect(grantsPreVote(node.waits(99))).toBe(false)
    expect(grantsPreVote(node.waits(1))).toBe(true)
  })

  it("does not count its own pause as silence since that part", () => {
    const node = receivesPart(leading().waits(90)).waits(60).pauses(5000)
    expect(node.waits(39).heartbeatDue().role).toBe("Leader")
    expect(node.waits(1).heartbeatDue().role).toBe("Follower")
  })

  it("confirms a read only when the follower has answered its round", () => {
    const node = receivesPart(leading().reads(7).waits(10))
    expect(node.actions).toEqual([])
    expect(node.receives("n2", Build.accepted({ term, match: 1, round: 0 })).actions).toEqual([])
    node.receives("n2", Build.accepted({ term, match: 1, round: 1 }))
    expect(node.actionsOf("ReadsConfirmed")).toMatchObject([{ readIds: [7] }])
  })

  it("does not extend its lease, even if the follower also repeats an acknowledgement", () => {
    const reply = Build.accepted({ term, match: 1, round: 1 })
    const read = { _tag: "ReadsRequested", readIds: [7], byLease: true } as const
    const node = leading({ config: { leaseReads: true, maxClockDriftPercent: 10 } })
    node.heartbeatDue().receives("n2", reply).waits(80).heartbeatDue()
    receivesPart(node).receives("n2", reply)
    expect(node.waits(9).happens(read).actionsOf("ReadsConfirmed")).toHaveLength(1)
    expect(node.waits(1).happens(read).actionsOf("ReadsConfirmed")).toEqual([])
  })

  it("does not look up to date", () => {
    const node = receivesPart(leading().waits(90))
    expect(StepDown.lastContactMillis(node.state, node.nowMillis)).toBe(node.nowMillis - 90)
  })
})

describe("a part of a message is ignored", () => {
  it.each([
    ["a follower of another leader", () => followerOf("n3", { term }), "n2"],
    ["a follower without a leader", () => follower({ term }), "n2"],
    ["a pre-candidate", () => preCandidate({ term }), "n2"],
    ["a candidate", () => candidate({ term }), "n2"],
    ["a leader if the sender is not a member", leading, "n9"]
  ])("by %s", (_, make, peer) => expectIgnored(make().waits(50), peer))

  it.each([
    ["follower", () => followerOf("n2", { term })],
    ["leader", leading]
  ])("by a %s for half a heartbeat interval after a message or another part", (_, make) => {
    const node = make()
    for (let part = 0; part < 2; part++) {
      expectIgnored(node.waits(9), "n2")
      const { state } = node.waits(1)
      expect(receivesPart(node).state).not.toBe(state)
    }
  })
})

describe("a probe", () => {
  const probing = (...sizes: ReadonlyArray<number>) => {
    const node = leading()
    for (const bytes of sizes) node.proposes("x".repeat(bytes))
    return node.happens({ _tag: "PeerLost", peer: "n2" })
  }
  const entriesPerAppend = (node: Subject) =>
    node
      .replicatesTo("n2")
      .flatMap((message) => (message._tag === "AppendEntries" ? [Build.termsOf(message.blocks).length] : []))

  it("carries entries of less than 32 KiB", () => {
    expect(entriesPerAppend(probing(contactBytes - 200))).toEqual([1])
  })

  it("is sent at once without longer entries, which follow when it is accepted", () => {
    const node = probing(contactBytes / 2, contactBytes / 2)
    expect(entriesPerAppend(node)).toEqual([0])
    expect(entriesPerAppend(node.heartbeatDue())).toEqual([0])
    expect(entriesPerAppend(node.receives("n2", Build.accepted({ term, match: 1 })))).toEqual([2])
  })
})

describe("the delivered index", () => {
  const deliveredIndex = ({ state }: Subject) => {
    assert(isLeader(state))
    return SlowLink.deliveredIndex(state)
  }
  /** The peer answers a heartbeat, while only the no-op is durable on its disk. */
  const answers = (node: Subject, peer: string, round: number) =>
    node.receives(peer, Build.accepted({ term, match: 1, round }))

  it("is the commit index until a heartbeat is answered, and then the last entry before that heartbeat", () => {
    const node = leading().proposes("a").heartbeatDue().proposes("b").heartbeatDue().proposes("c")
    node.replicatesTo("n2")
    expect(deliveredIndex(node)).toBe(1)
    expect(deliveredIndex(answers(node, "n2", 1))).toBe(2)
    expect(deliveredIndex(answers(node, "n2", 2))).toBe(3)
  })

  it("needs the answers of a majority", () => {
    const node = answers(leading({ voters: 5 }), "n3", 0)
      .proposes("a")
      .heartbeatDue()
    for (const peer of ["n2", "n3"]) node.replicatesTo(peer)
    expect(deliveredIndex(answers(node, "n2", 1))).toBe(1)
    expect(deliveredIndex(answers(node, "n3", 1))).toBe(2)
  })

  it("excludes entries that a full window has held back", () => {
    const node = leading({ config: { maxInflightEntries: 1 } })
    node.proposes("a").replicatesTo("n2")
    node.proposes("b").heartbeatDue().replicatesTo("n2")
    expect(deliveredIndex(answers(node, "n2", 1))).toBe(2)
  })

  it("is the last index of a single voter, whose disk may be behind", () => {
    expect(deliveredIndex(leader({ term, voters: 1 }).withSlowDisk().proposes("a"))).toBe(2)
  })
})
