/**
 * Tests the leader's half of replication: probing, backing off and pipelining (paper, section 5.3; thesis,
 * section 10.2.1).
 *
 * - A _probe_ is an append with which the leader searches for the index up to which a peer's log matches its
 *   own. Once it has found that index, the peer's mode changes from `Probe` to `Replicate`.
 * - A peer's _window_ is the entries that it was sent and has not acknowledged.
 * - A _round_ is a counter of the leader, which every append carries and every reply echoes.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`), and scripts the
 * replies of its peers. A log is written as the list of its entries' terms, and `leader` adds a no-op to the
 * given log. A leader sends appends only when the test calls `takeAppendsTo`, which returns them. So a call
 * whose result is unused still matters: it puts the appends that are due in flight.
 *
 * In a rejection, `prev` is that of the rejected append, and `conflict` is the peer's first entry of the
 * conflicting term.
 */
import { describe, expect, it } from "vitest"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { AppendEntries, RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, type Given, leader, type Subject } from "../../support/consensus/Harness.ts"

/**
 * The `conflict` in the rejection of a peer whose log is too short: the first index that it lacks, and term 0.
 */
const logEndsAt = (lastIndex: number): Build.IndexAndTerm => ({ index: lastIndex + 1, term: 0 })

const emptyLog = logEndsAt(0)

/**
 * Summarizes the appends among some messages: the index after which each appends, the terms of its entries,
 * and the leader's commit index.
 */
const appends = (messages: ReadonlyArray<RaftMessage>) =>
  messages
    .filter((message): message is AppendEntries => message._tag === "AppendEntries")
    .map((message) => ({
      prev: message.prevLogIndex,
      entries: Build.termsOf(message.blocks),
      commit: message.leaderCommit
    }))

/** Lets the peer acknowledge the whole log, and sends it the commit index, so that nothing more is due. */
const withPeerCaughtUp = (node: Subject, peer: string): Subject => {
  node.takeAppendsTo(peer)
  const { lastIndex } = node.state.log
  node.receives(peer, Build.accepted({ term: node.state.currentTerm, match: lastIndex }))
  node.takeAppendsTo(peer)
  return node
}

/** A leader of term 4 whose whole log, the no-op included, n2 has acknowledged. That commits the log. */
const leaderWithN2CaughtUp = (given: Partial<Given> = {}): Subject =>
  withPeerCaughtUp(leader({ term: 4, ...given }), "n2")

describe("a new leader (sections 5.3, 8)", () => {
  it("begins its term with a no-op, and sets a peer's nextIndex to the index of that no-op", () => {
    const node = leader({ term: 4, log: [1, 3] })
    expect(node.log).toEqual([1, 3, 4])
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", nextIndex: 3, matchIndex: 0 })
  })

  it("immediately sends its no-op to all peers", () => {
    const node = leader({ term: 4, log: [1, 3] })
    for (const peer of ["n2", "n3"])
      expect(appends(node.takeAppendsTo(peer))).toEqual([{ prev: 2, entries: [4], commit: 0 }])
  })

  it("sends a heartbeat to a peer as soon as it connects, before that peer would start an election", () => {
    const node = leaderWithN2CaughtUp()
    expect(node.takeAppendsTo("n2")).toEqual([])
    node.happens({ _tag: "PeersFound", peers: [Build.id("n2")] })
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [], commit: 1 }])
  })
})

describe("a leader that is given commands (section 5.3)", () => {
  it("appends commands that are proposed together in their order, with a single write", () => {
    const node = leader({ term: 4 }).proposes("a", "b", "c")
    expect(node.log).toEqual([4, 4, 4, 4])
    expect(node.actionsOf("ProposalsAppended")).toEqual([
      { _tag: "ProposalsAppended", firstIndex: 2, term: 4 }
    ])
    expect(node.actionsOf("Persist")).toMatchObject([{ lastIndex: 4, blocks: [{ firstIndex: 2 }] }])
    const written = node.actionsOf("Persist")[0]!.blocks.flatMap(LogEntry.entries)
    expect(written.map(({ payload }) => Build.textOf(payload))).toEqual(["a", "b", "c"])
  })

  it("never overwrites or removes an entry of its own log (Leader Append-Only)", () => {
    const node = leader({ term: 4, log: [1, 2] })
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: emptyLog })).proposes("a")
    expect(node.log).toEqual([1, 2, 4, 4])
    expect(node.actionsOf("Persist").map((write) => write.truncateFrom)).toEqual([undefined])
  })

  it("is the only node that accepts commands: a follower and a candidate refuse them", () => {
    for (const node of [follower({ term: 4 }), candidate({ term: 4 })]) {
      const before = node.state
      expect(node.proposes("a").state).toBe(before)
      expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "NotLeader" }])
    }
  })

  it("refuses commands beyond maxUncommittedBytes until some are committed", () => {
    // The no-op has 24 bytes, and each command 25. So "b" is still accepted, and takes the total to 74.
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
    expect(node.takeAppendsTo("n2")).toHaveLength(1)
    node.proposes("a")
    expect(node.takeAppendsTo("n2")).toEqual([])
    node.firesHeartbeatTimer()
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 0, entries: [], commit: 0 }])
    node.receives("n2", Build.accepted({ term: 4, match: 0 }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 0, entries: [4, 4], commit: 0 }])
  })

  it("after a rejection by a short log, the next probe is at the end of that log", () => {
    const node = leader({ term: 4, log: [1, 1, 1, 1] })
    node.takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 4, conflict: logEndsAt(1) }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [1, 1, 1, 4], commit: 0 }])
  })

  it("after a conflict in a term that the leader has, the next probe is at the leader's last entry of that term", () => {
    const node = leader({ term: 6, log: [1, 4, 4, 5, 5] })
    node.takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 6, prev: 5, conflict: { index: 2, term: 4 } }))
    // The leader's last entry of term 4 has index 3, and a probe appends after `nextIndex - 1`.
    expect(node.progress("n2").nextIndex).toBe(4)
  })

  it("after a conflict in a term that the leader does not have, the next probe is before that term", () => {
    const node = leader({ term: 6, log: [1, 5, 5, 5, 5] })
    node.takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 6, prev: 5, conflict: { index: 3, term: 2 } }))
    expect(node.progress("n2").nextIndex).toBeLessThanOrEqual(3)
  })

  it("each rejected probe lowers nextIndex, down to the first entry", () => {
    const node = leader({ term: 9, log: [1, 2, 3, 4, 5, 6, 7, 8] })
    // The peer rejects every probe, and reports an entry of term 8 at that very index.
    let prev = 8
    while (prev > 0) {
      node.receives("n2", Build.rejected({ term: 9, prev, conflict: { index: prev, term: 8 } }))
      expect(node.progress("n2").nextIndex).toBeLessThanOrEqual(prev)
      prev = node.progress("n2").nextIndex - 1
    }
    expect(appends(node.takeAppendsTo("n2"))).toMatchObject([
      { prev: 0, entries: [1, 2, 3, 4, 5, 6, 7, 8, 9], commit: 0 }
    ])
  })

  it("after an accepted probe the leader sends new entries without waiting for answers", () => {
    const node = leaderWithN2CaughtUp()
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 1 })
    node.proposes("a")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [4], commit: 1 }])
    node.proposes("b")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 2, entries: [4], commit: 1 }])
  })

  it("an acknowledgement below the probed index does not end the probing", () => {
    const node = leader({ term: 4, log: [1, 1, 1] })
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 1, nextIndex: 4 })
  })
})

describe("replies that arrive late or twice", () => {
  it("an old acknowledgement never lowers matchIndex", () => {
    const node = leaderWithN2CaughtUp({ log: [1, 1] })
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3, nextIndex: 4 })
  })

  it("a rejection below matchIndex changes nothing", () => {
    const node = leaderWithN2CaughtUp({ log: [1, 1] })
    const { nextIndex } = node.progress("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: emptyLog }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3, nextIndex })
  })

  it("a second rejection of the same probe changes nothing", () => {
    const node = leader({ term: 6, log: [1, 4, 4, 5, 5] })
    const rejection = Build.rejected({ term: 6, prev: 5, conflict: { index: 2, term: 4 } })
    const { nextIndex } = node.receives("n2", rejection).progress("n2")
    expect(node.receives("n2", rejection).progress("n2")).toMatchObject({ nextIndex })

    // Nor does a further duplicate make the leader send its new probe again.
    expect(node.takeAppendsTo("n2")).toHaveLength(1)
    expect(node.receives("n2", rejection).takeAppendsTo("n2")).toEqual([])
  })

  it("replies from an earlier term of the same leader change nothing", () => {
    const node = leader({ term: 6, log: [1, 4] })
    const before = node.state
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: emptyLog }))
    expect(node.state).toBe(before)
  })

  it("replies change nothing at a node that is no longer the leader", () => {
    // The leader steps down, because no peer has answered for an election timeout.
    const node = leader({ term: 6, log: [1, 4] })
      .waits(100)
      .firesHeartbeatTimer()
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
  /**
   * Longer than 32 KiB. A probe leaves such entries out. And if a peer with that much in flight rejects an
   * append, the leader probes in a new round, so that no late reply makes it send everything once more.
   */
  const longCommand = "a".repeat(40_000)

  it("after a lost append the follower's rejection makes the leader probe from matchIndex again", () => {
    const node = leaderWithN2CaughtUp().proposes("a")
    node.takeAppendsTo("n2")
    node.proposes("b")
    node.takeAppendsTo("n2")
    // The append with "a", at index 2, is lost, so the follower rejects the one with "b".
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: logEndsAt(1) }))
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", nextIndex: 2, matchIndex: 1 })
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [4, 4], commit: 1 }])
  })

  it("after a lost append with many bytes in flight, only an answer to a new round ends the probe", () => {
    const node = leaderWithN2CaughtUp().proposes(longCommand, "b")
    node.takeAppendsTo("n2")

    // A rejection begins a probe in round 1.
    const rejection = Build.rejected({ term: 4, prev: 2, conflict: logEndsAt(1) })
    expect(node.receives("n2", rejection).takeAppendsTo("n2")).toMatchObject([{ prevLogIndex: 1, round: 1 }])

    // Late replies to round 0 neither end the probe nor begin another one.
    expect(node.receives("n2", Build.accepted({ term: 4, match: 1 })).takeAppendsTo("n2")).toEqual([])
    expect(node.receives("n2", rejection).takeAppendsTo("n2")).toEqual([])

    // The answer to round 1 ends it, and the entries are sent again.
    node.receives("n2", Build.accepted({ term: 4, match: 1, round: 1 }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [4, 4], commit: 1 }])
  })

  it("after a lost first append, an empty follower's repeated acknowledgement of index 0 does not end the probe", () => {
    // The follower accepts the first probe, at index 0, and is sent all three entries.
    const node = leader({ term: 4 }).proposes(longCommand, "b")
    node.takeAppendsTo("n2")
    const acceptedInRound0 = Build.accepted({ term: 4, match: 0 })
    expect(appends(node.receives("n2", acceptedInRound0).takeAppendsTo("n2"))).toEqual([
      { prev: 0, entries: [4, 4, 4], commit: 0 }
    ])

    // They are lost, and a rejection begins a second probe at index 0. The old answer does not end it.
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: emptyLog })).takeAppendsTo("n2")
    expect(node.receives("n2", acceptedInRound0).takeAppendsTo("n2")).toEqual([])

    // The answer to the new round does.
    node.receives("n2", Build.accepted({ term: 4, match: 0, round: 1 }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 0, entries: [4, 4, 4], commit: 0 }])
  })

  it("a heartbeat is sent to all members, learners too", () => {
    const node = leader({ term: 4, learners: 1 })
    for (const peer of ["n2", "n3", "n4"]) expect(node.takeAppendsTo(peer)).toHaveLength(1)
    node.firesHeartbeatTimer()
    for (const peer of ["n2", "n3", "n4"]) expect(node.takeAppendsTo(peer)).toHaveLength(1)
  })

  it("a heartbeat appends after the last entry that was sent, so a follower that has missed it will reject it", () => {
    const node = leaderWithN2CaughtUp().proposes("a")
    node.takeAppendsTo("n2")
    expect(appends(node.firesHeartbeatTimer().takeAppendsTo("n2"))).toEqual([
      { prev: 2, entries: [], commit: 1 }
    ])
  })
})

describe("the limits of a peer's window and of one append", () => {
  it("at most maxInflightEntries entries are in flight", () => {
    const node = leaderWithN2CaughtUp({ config: { maxInflightEntries: 2 } }).proposes("a", "b", "c")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 1, entries: [4, 4], commit: 1 }])
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 3, entries: [4], commit: 2 }])
  })

  it("no further append is sent while maxInflightBytes are in flight", () => {
    // Each entry has 25 bytes, so an append holds one, and the window two.
    const settings = { maxInflightBytes: 50, maxAppendBytes: 25 }
    const node = leaderWithN2CaughtUp({ config: settings }).proposes("a", "b", "c")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([
      { prev: 1, entries: [4], commit: 1 },
      { prev: 2, entries: [4], commit: 1 }
    ])
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 3, entries: [4], commit: 2 }])
  })

  it("the leader also sends heartbeats while the window is full", () => {
    const node = leaderWithN2CaughtUp({ config: { maxInflightEntries: 1 } }).proposes("a", "b")
    node.takeAppendsTo("n2")
    expect(appends(node.firesHeartbeatTimer().takeAppendsTo("n2"))).toEqual([
      { prev: 2, entries: [], commit: 1 }
    ])
  })

  it("an append has at most maxAppendBytes, but at least one entry", () => {
    const node = leaderWithN2CaughtUp({ config: { maxAppendBytes: 1 } }).proposes("a", "b")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([
      { prev: 1, entries: [4], commit: 1 },
      { prev: 2, entries: [4], commit: 1 }
    ])
  })
})

describe("a new commit index", () => {
  it("is sent immediately, once, to the peers that need it", () => {
    const node = withPeerCaughtUp(leaderWithN2CaughtUp(), "n3").proposes("a")
    for (const peer of ["n2", "n3"]) node.takeAppendsTo(peer)
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    const notice = Build.commitNotice({ term: 4, commit: 2 })
    expect(node.takeAppendsTo("n2")).toEqual([notice])
    expect(node.takeAppendsTo("n2")).toEqual([])
    // n3 has not acknowledged the entry yet, so it cannot use the commit index.
    expect(node.takeAppendsTo("n3")).toEqual([])
    node.receives("n3", Build.accepted({ term: 4, match: 2 }))
    expect(node.takeAppendsTo("n3")).toEqual([notice])
  })

  it("is sent with an append if one is due anyway", () => {
    const node = leaderWithN2CaughtUp().proposes("a")
    node.takeAppendsTo("n2")
    // First with a new entry, and then with a heartbeat.
    node.receives("n2", Build.accepted({ term: 4, match: 2 })).proposes("b")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 2, entries: [4], commit: 2 }])
    node.receives("n2", Build.accepted({ term: 4, match: 3 })).firesHeartbeatTimer()
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 3, entries: [], commit: 3 }])
    expect(node.takeAppendsTo("n2")).toEqual([])
  })
})

describe("a peer that may come back with an emptied disk, or with an old copy of it", () => {
  const losesConnection = (node: Subject, peer: string): Subject =>
    node.happens({ _tag: "PeerLost", peer: Build.id(peer) })

  it("is probed again from matchIndex after its connection broke", () => {
    const node = losesConnection(leaderWithN2CaughtUp({ log: [1, 3] }), "n2")
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 3, nextIndex: 4 })
    node.proposes("a")
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 3, entries: [4], commit: 3 }])
    expect(node.takeAppendsTo("n2")).toEqual([])
  })

  it("loses its matchIndex if it rejects an entry that it had acknowledged, and receives the whole log", () => {
    const node = losesConnection(leaderWithN2CaughtUp({ log: [1, 3] }), "n2")
    node.takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: emptyLog }))
    expect(node.actionsOf("PeerLostEntries")).toEqual([
      { _tag: "PeerLostEntries", peer: "n2", acknowledged: 3 }
    ])
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 1 })
    expect(appends(node.takeAppendsTo("n2"))).toEqual([{ prev: 0, entries: [1, 3, 4], commit: 3 }])
    node.receives("n2", Build.accepted({ term: 4, match: 3 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("no longer counts towards a commit with the entries that it has lost", () => {
    const node = leader({ term: 4, voters: 5 })
    node.proposes("a")
    withPeerCaughtUp(node, "n2")
    losesConnection(node, "n2").takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 4, prev: 2, conflict: emptyLog }))
    // If n2 still counted, n1, n2 and n3 would be a majority for entry 2.
    node.receives("n3", Build.accepted({ term: 4, match: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("keeps its progress while the connection is open, because a rejection is then an old message", () => {
    const node = leaderWithN2CaughtUp({ log: [1, 3] })
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: emptyLog }))
    expect(node.actionsOf("PeerLostEntries")).toEqual([])
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("keeps its progress if it has accepted an append since its connection broke", () => {
    const node = losesConnection(leaderWithN2CaughtUp({ log: [1, 3] }), "n2")
    node.takeAppendsTo("n2")
    node.receives("n2", Build.accepted({ term: 4, match: 3 }))
    node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: emptyLog }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 3 })
  })

  it("is probed from the same nextIndex again if it had acknowledged nothing", () => {
    const node = losesConnection(leader({ term: 4, log: [1, 3] }), "n2")
    expect(node.progress("n2")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 3 })
  })

  it("changes nothing at a follower when its connection breaks", () => {
    const node = follower({ term: 4, log: [1, 3] })
    const before = node.state
    expect(losesConnection(node, "n2").state).toBe(before)
  })
})

describe("a heartbeat that is due together with new entries (thesis, section 6.2)", () => {
  /**
   * The appends for n2 if a heartbeat and a new entry are due after n2 has been silent for this many
   * heartbeat intervals.
   */
  const appendsAfterSilence = (intervals: number) => {
    const node = leaderWithN2CaughtUp()
    node.waits(intervals * node.state.config.heartbeatIntervalMillis).firesHeartbeatTimer()
    return appends(node.proposes("a").takeAppendsTo("n2"))
  }

  it("carries the entries if the peer has answered since the previous heartbeat", () => {
    expect(appendsAfterSilence(1)).toEqual([{ prev: 1, entries: [4], commit: 1 }])
  })

  it("is sent ahead of the entries if the peer is silent, so that the answer does not wait for the peer's disk", () => {
    expect(appendsAfterSilence(2)).toEqual([
      { prev: 1, entries: [], commit: 1 },
      { prev: 1, entries: [4], commit: 1 }
    ])
  })
})
