/**
 * The leader's half of replication: probing, backing off and pipelining (paper, section 5.3; thesis, section
 * 10.2.1).
 */
import { describe, expect, it } from "vitest"
import type { AppendEntries, RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, leader, type Subject } from "../../support/consensus/Harness.ts"

const at = (index: number, term: number): Build.Place => ({ index, term })

/** The appends among some messages, as `[prevLogIndex, terms of the entries, leaderCommit]`. */
const appends = (messages: ReadonlyArray<RaftMessage>) =>
  messages
    .filter((message): message is AppendEntries => message._tag === "AppendEntries")
    .map((message) => [message.prevLogIndex, Build.termsOf(message.blocks), message.leaderCommit])

/** The peer has acknowledged the whole log, and has received the commit index. */
const matched = (node: Subject, peer: string): Subject => {
  node.replicatesTo(peer)
  const { lastIndex } = node.state.log
  node.receives(peer, Build.accepted({ term: node.state.currentTerm, match: lastIndex }))
  node.replicatesTo(peer)
  return node
}

describe("a new leader (sections 5.3, 8)", () => {
  it("begins its term with a no-op, and nextIndex just after its last entry", () => {
    const node = leader({ term: 4, log: [1, 3] })
    expect(node.log).toEqual([1, 3, 4])
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", nextIndex: 3, matchIndex: 0 })
  })

  it("immediately sends a heartbeat to all peers", () => {
    const node = leader({ term: 4, log: [1, 3] })
    for (const peer of ["n2", "n3"]) expect(appends(node.replicatesTo(peer))).toEqual([[2, [4], 0]])
  })

  it("sends a heartbeat to a node as soon as it is connected, so that this node starts no election", () => {
    const node = matched(leader({ term: 4 }), "n2")
    expect(node.replicatesTo("n2")).toEqual([])
    node.happens({ _tag: "PeersFound", peers: [Build.id("n2")] })
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [], 1]])
  })

  it("appends all commands of an event together and in order", () => {
    const node = leader({ term: 4 }).proposes("a", "b", "c")
    expect(node.log).toEqual([4, 4, 4, 4])
    expect(node.actionsOf("ProposalsAppended")).toEqual([
      { _tag: "ProposalsAppended", firstIndex: 2, term: 4 }
    ])
    expect(node.actionsOf("Persist")).toMatchObject([{ lastIndex: 4, blocks: [{ firstIndex: 2 }] }])
  })

  it("never overwrites or removes an entry of its own log (Leader Append-Only)", () => {
    const node = leader({ term: 4, log: [1, 2] })
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(1, 0) })).proposes("a")
    expect(node.log).toEqual([1, 2, 4, 4])
    expect(node.actionsOf("Persist").map((write) => write.truncateFrom)).toEqual([undefined])
  })

  it("is the only node that accepts commands", () => {
    for (const node of [follower({ term: 4 }), candidate({ term: 4 })]) {
      const before = node.state
      expect(node.proposes("a").state).toBe(before)
      expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "NotLeader" }])
    }
  })

  it("refuses commands beyond maxUncommittedBytes until some are committed", () => {
    const node = leader({ term: 4, config: { maxUncommittedBytes: 60 } })
      .proposes("a")
      .proposes("b")
    node.proposes("c")
    expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "TooMuchUncommitted" }])
    expect(node.log).toEqual([4, 4, 4])
    node.receives("n2", Build.accepted({ term: 4, match: 3 })).proposes("d")
    expect(node.actionsOf("ProposalsAppended")).toHaveLength(1)
  })
})

describe("probing (section 5.3, end)", () => {
  it("the leader sends one probe at a time, and repeats it without its entries until it is answered", () => {
    const node = leader({ term: 4 })
    expect(node.replicatesTo("n2")).toHaveLength(1)
    node.proposes("a")
    expect(node.replicatesTo("n2")).toEqual([])
    node.heartbeatDue()
    expect(appends(node.replicatesTo("n2"))).toEqual([[0, [], 0]])
    node.receives("n2", Build.accepted({ term: 4, match: 0 }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[0, [4, 4], 0]])
  })

  it("after a rejection by a short log, the next probe is at the end of that log", () => {
    const node = leader({ term: 4, log: [1, 1, 1, 1] })
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 4, conflict: at(2, 0) }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [1, 1, 1, 4], 0]])
  })

  it("after a conflict in a term that the leader has, the next probe is at the leader's last entry of that term", () => {
    const node = leader({ term: 6, log: [1, 4, 4, 5, 5] })
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 6, prev: 5, conflict: at(2, 4) }))
    expect(node.progress("n2").nextIndex).toBe(4)
  })

  it("after a conflict in a term that the leader does not have, the next probe is before that term", () => {
    const node = leader({ term: 6, log: [1, 5, 5, 5, 5] })
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 6, prev: 5, conflict: at(3, 2) }))
    expect(node.progress("n2").nextIndex).toBeLessThanOrEqual(3)
  })

  it("each rejected probe lowers nextIndex, down to the first entry", () => {
    const node = leader({ term: 9, log: [1, 2, 3, 4, 5, 6, 7, 8] })
    for (let prev = 8; prev > 0; prev = node.progress("n2").nextIndex - 1) {
      node.receives("n2", Build.rejected({ term: 9, prev, conflict: at(prev, 8) }))
      expect(node.progress("n2").nextIndex).toBeLessThanOrEqual(prev)
    }
    expect(appends(node.replicatesTo("n2"))).toMatchObject([[0, [1, 2, 3, 4, 5, 6, 7, 8, 9], 0]])
  })

  it("after an accepted probe the leader sends new entries without waiting for answers", () => {
    const node = matched(leader({ term: 4 }), "n2")
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 1 })
    node.proposes("a")
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [4], 1]])
    node.proposes("b")
    expect(appends(node.replicatesTo("n2"))).toEqual([[2, [4], 1]])
  })

  it("an acknowledgement below the probed index does not end the probing", () => {
    const node = leader({ term: 4, log: [1, 1, 1] })
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 1, nextIndex: 4 })
  })
})

describe("replies that arrive late or twice", () => {
  it("an old acknowledgement never lowers matchIndex", () => {
    const node = matched(leader({ term: 4, log: [1, 1] }), "n2")
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3, nextIndex: 4 })
  })

  it("a rejection below matchIndex changes nothing", () => {
    const node = matched(leader({ term: 4, log: [1, 1] }), "n2")
    const { nextIndex } = node.progress("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(1, 0) }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3, nextIndex })
  })

  it("a second rejection of the same probe changes nothing", () => {
    const node = leader({ term: 6, log: [1, 4, 4, 5, 5] })
    const refusal = Build.rejected({ term: 6, prev: 5, conflict: at(2, 4) })
    const { nextIndex } = node.receives("n2", refusal).progress("n2")
    expect(node.receives("n2", refusal).progress("n2")).toMatchObject({ nextIndex })
  })

  it("replies from an earlier term of the same leader change nothing", () => {
    const node = leader({ term: 6, log: [1, 4] })
    const before = node.state
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(1, 0) }))
    expect(node.state).toBe(before)
  })

  it("replies change nothing at a node that is no longer the leader", () => {
    const node = leader({ term: 6, log: [1, 4] })
      .waits(100)
      .heartbeatDue()
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 6])
    const before = node.state
    node.receives("n2", Build.accepted({ term: 6, match: 3 }))
    expect(node.state).toBe(before)
  })

  it("replies of non-members change nothing", () => {
    const node = leader({ term: 6 })
    const before = node.state
    expect(node.receives("stranger", Build.accepted({ term: 6, match: 1 })).state).toBe(before)
  })

  it("an acknowledgement beyond the leader's log changes nothing", () => {
    const node = leader({ term: 6 }).receives("n2", Build.accepted({ term: 6, match: 99 }))
    expect([node.progress("n2").matchIndex, node.state.commitIndex]).toEqual([0, 0])
  })
})

describe("pipelining", () => {
  it("after a lost append the follower's rejection makes the leader probe from matchIndex again", () => {
    const node = matched(leader({ term: 4 }), "n2").proposes("a")
    node.replicatesTo("n2")
    node.proposes("b")
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(2, 0) }))
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", nextIndex: 2, matchIndex: 1 })
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [4, 4], 1]])
  })

  it("after a lost append in a long window, only an answer to a new round ends the probe", () => {
    const node = matched(leader({ term: 4 }), "n2").proposes("a".repeat(40_000), "b")
    node.replicatesTo("n2")
    const rejection = Build.rejected({ term: 4, prev: 2, conflict: at(2, 0) })
    expect(node.receives("n2", rejection).replicatesTo("n2")).toMatchObject([{ prevLogIndex: 1, round: 1 }])
    expect(node.receives("n2", Build.accepted({ term: 4, match: 1 })).replicatesTo("n2")).toEqual([])
    expect(node.receives("n2", rejection).replicatesTo("n2")).toEqual([])
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [4, 4], 1]])
  })

  it("after a lost first append, an empty follower that repeats index 0 does not end the probe", () => {
    const node = leader({ term: 4 }).proposes("a".repeat(40_000), "b")
    node.replicatesTo("n2")
    const repeated = Build.accepted({ term: 4, match: 0 })
    expect(appends(node.receives("n2", repeated).replicatesTo("n2"))).toEqual([[0, [4, 4, 4], 0]])
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(1, 0) })).replicatesTo("n2")
    expect(node.receives("n2", repeated).replicatesTo("n2")).toEqual([])
    node.receives("n2", Build.accepted({ term: 4, match: 0, round: 1 }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[0, [4, 4, 4], 0]])
  })

  it("the next heartbeat reveals that the last append was lost", () => {
    const node = matched(leader({ term: 4 }), "n2").proposes("a")
    node.replicatesTo("n2")
    expect(appends(node.heartbeatDue().replicatesTo("n2"))).toEqual([[2, [], 1]])
  })

  it("at most maxInflightEntries entries are in flight", () => {
    const node = matched(leader({ term: 4, config: { maxInflightEntries: 2 } }), "n2").proposes("a", "b", "c")
    expect(appends(node.replicatesTo("n2"))).toEqual([[1, [4, 4], 1]])
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[3, [4], 2]])
  })

  it("at most maxInflightBytes are in flight, exceeded by at most one append", () => {
    const settings = { maxInflightBytes: 50, maxAppendBytes: 25 }
    const node = matched(leader({ term: 4, config: settings }), "n2").proposes("a", "b", "c")
    expect(appends(node.replicatesTo("n2"))).toEqual([
      [1, [4], 1],
      [2, [4], 1]
    ])
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    expect(appends(node.replicatesTo("n2"))).toEqual([[3, [4], 2]])
  })

  it("the leader also sends heartbeats while the window is full", () => {
    const node = matched(leader({ term: 4, config: { maxInflightEntries: 1 } }), "n2").proposes("a", "b")
    node.replicatesTo("n2")
    expect(appends(node.heartbeatDue().replicatesTo("n2"))).toEqual([[2, [], 1]])
  })

  it("an append has at most maxAppendBytes, but at least one entry", () => {
    const node = matched(leader({ term: 4, config: { maxAppendBytes: 1 } }), "n2").proposes("a", "b")
    expect(appends(node.replicatesTo("n2"))).toEqual([
      [1, [4], 1],
      [2, [4], 1]
    ])
  })

  it("a new commit index is sent immediately, once, to the peers that need it", () => {
    const node = matched(matched(leader({ term: 4 }), "n2"), "n3").proposes("a")
    for (const peer of ["n2", "n3"]) node.replicatesTo(peer)
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    const notice = Build.commitNotice({ term: 4, commit: 2 })
    expect(node.replicatesTo("n2")).toEqual([notice])
    expect(node.replicatesTo("n2")).toEqual([])
    // n3 has not acknowledged the entry yet, so it cannot use the commit index.
    expect(node.replicatesTo("n3")).toEqual([])
    node.receives("n3", Build.accepted({ term: 4, match: 2 }))
    expect(node.replicatesTo("n3")).toEqual([notice])
  })

  it("a new commit index is sent with an append if one is due anyway", () => {
    const node = matched(leader({ term: 4 }), "n2").proposes("a")
    node.replicatesTo("n2")
    node.receives("n2", Build.accepted({ term: 4, match: 2 })).proposes("b")
    expect(appends(node.replicatesTo("n2"))).toEqual([[2, [4], 2]])
    node.receives("n2", Build.accepted({ term: 4, match: 3 })).heartbeatDue()
    expect(appends(node.replicatesTo("n2"))).toEqual([[3, [], 3]])
    expect(node.replicatesTo("n2")).toEqual([])
  })

  it("a heartbeat is sent to all members, learners too", () => {
    const node = leader({ term: 4, learners: 1 })
    for (const peer of ["n2", "n3", "n4"]) expect(node.replicatesTo(peer)).toHaveLength(1)
    node.heartbeatDue()
    for (const peer of ["n2", "n3", "n4"]) expect(node.replicatesTo(peer)).toHaveLength(1)
  })
})

describe("a peer whose disk was emptied, or replaced by an old copy", () => {
  const returned = (node: Subject, peer: string): Subject =>
    node.happens({ _tag: "PeerLost", peer: Build.id(peer) })

  it("is probed again from matchIndex after its connection broke", () => {
    const node = returned(matched(leader({ term: 4, log: [1, 3] }), "n2"), "n2")
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 3, nextIndex: 4 })
    node.proposes("a")
    expect(appends(node.replicatesTo("n2"))).toEqual([[3, [4], 3]])
    expect(node.replicatesTo("n2")).toEqual([])
  })

  it("loses its matchIndex when it rejects that probe, and receives the whole log", () => {
    const node = returned(matched(leader({ term: 4, log: [1, 3] }), "n2"), "n2")
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: at(1, 0) }))
    expect(node.actionsOf("PeerLostEntries")).toEqual([
      { _tag: "PeerLostEntries", peer: "n2", acknowledged: 3 }
    ])
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 1 })
    expect(appends(node.replicatesTo("n2"))).toEqual([[0, [1, 3, 4], 3]])
    node.receives("n2", Build.accepted({ term: 4, match: 3 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("does not count for a commit with its earlier acknowledgements", () => {
    const node = leader({ term: 4, voters: 5 })
    node.proposes("a")
    matched(node, "n2")
    returned(node, "n2").replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: at(1, 0) }))
    node.receives("n3", Build.accepted({ term: 4, match: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("keeps its progress while the connection is open, because a rejection is then an old message", () => {
    const node = matched(leader({ term: 4, log: [1, 3] }), "n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: at(1, 0) }))
    expect(node.actionsOf("PeerLostEntries")).toEqual([])
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("keeps its progress if it has accepted an append since its connection broke", () => {
    const node = returned(matched(leader({ term: 4, log: [1, 3] }), "n2"), "n2")
    node.replicatesTo("n2")
    node.receives("n2", Build.accepted({ term: 4, match: 3 }))
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: at(1, 0) }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("is probed from the same nextIndex again if it had acknowledged nothing", () => {
    const node = returned(leader({ term: 4, log: [1, 3] }), "n2")
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 3 })
  })

  it("changes nothing at a follower", () => {
    const node = follower({ term: 4, log: [1, 3] })
    const before = node.state
    expect(returned(node, "n2").state).toBe(before)
  })
})

describe("a heartbeat that is due together with new entries (thesis, section 6.2)", () => {
  const afterSilence = (heartbeats: number) => {
    const node = matched(leader({ term: 4 }), "n2")
    node.waits(heartbeats * node.state.config.heartbeatIntervalMillis).heartbeatDue()
    return appends(node.proposes("a").replicatesTo("n2"))
  }

  it("carries them to a peer that has answered since the previous one", () => {
    expect(afterSilence(1)).toEqual([[1, [4], 1]])
  })

  it("goes ahead of them to a silent peer, so that the answer does not wait for its disk", () => {
    expect(afterSilence(2)).toEqual([
      [1, [], 1],
      [1, [4], 1]
    ])
  })
})
