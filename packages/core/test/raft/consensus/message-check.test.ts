/**
 * Tests which messages a node drops before they can change its term, vote or log
 * (`raft/consensus/MessageCheck`): those of non-members, those with an implausible term, and those that no
 * correct member sends.
 *
 * A node that was away may not know the members that have joined since. So a sender _attaches_ a
 * configuration, which is a membership with its log index, to prove that both nodes are members.
 *
 * The real rules run on the single node n1 of `Harness.ts`, and the test delivers the messages. Unless a test
 * says otherwise, the voters are n1, n2 and n3. A log is written as the list of its entries' terms.
 * `settledLeader()` is a leader whose no-op is committed, and in `acknowledgedBy(node, ...peers)`, the peers
 * acknowledge its whole log.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { Configuration } from "../../../src/internal/raft/model/Membership.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import * as FaultyPeer from "@effect-raft/testing/internal/simulation/FaultyPeer"
import * as Build from "../../support/consensus/Build.ts"
import { add, acknowledgedBy, promote, remove, settledLeader } from "../../support/consensus/Changes.ts"
import {
  candidate,
  follower,
  followerOf,
  index,
  leader,
  preCandidate,
  type Subject,
  term
} from "../../support/consensus/Harness.ts"

/** A message's term may be this far ahead of the receiver's. */
const maxTermsAhead = 1_000_000_000
/** The highest term that a node in term 0 accepts. */
const maxFirstTerm = 2 ** 52

const noMembers = { _tag: "Simple", voters: [], learners: [] } as const

/** The field of a message that attaches a configuration with these voters, from this log index. */
const attachedConfiguration = (given: {
  readonly index: number
  readonly voters: ReadonlyArray<string>
}): { readonly configuration: Configuration } => ({
  configuration: {
    index: index(given.index),
    membership: Membership.ofVoters(
      Object.fromEntries(given.voters.map((voter) => [voter, `memory:${voter}`]))
    )
  }
})

/** Delivers `message`, and expects that it is dropped for this reason and changes nothing. */
const expectDropped = (node: Subject, from: string, message: RaftMessage, reason: string): void => {
  const before = node.state
  node.receives(from, message)
  expect(node.actions).toEqual([{ _tag: "MessageDropped", from, message: message._tag, reason }])
  expect(node.state).toBe(before)
}

describe("a message of a non-member is dropped", () => {
  const append = Build.appendEntries({ term: 9, prev: Build.beforeFirstEntry, entries: [9] })

  it.each([
    ["follower", () => follower({ term: 2, log: [1] })],
    ["candidate", () => candidate({ term: 2, log: [1] })],
    ["leader", () => leader({ term: 2, log: [1] })]
  ])("by a %s, whether it is a vote request, an append or a reply", (_, makeNode) => {
    const vote = Build.requestVote({ term: 3, last: { index: 9, term: 2 } })
    expectDropped(makeNode(), "stranger", vote, "NotAMember")
    expectDropped(makeNode(), "stranger", { ...vote, leadershipTransfer: true }, "NotAMember")
    expectDropped(makeNode(), "stranger", append, "NotAMember")
    expectDropped(makeNode(), "stranger", Build.staleTerm(9), "ReplyFromNonMember")
  })

  it("even if the sender uses the id of the receiver", () => {
    const message = { ...append, ...attachedConfiguration({ index: 1, voters: ["n1", "n2"] }) }
    expectDropped(follower({ term: 2 }), "n1", message, "NotAMember")
  })

  it.each([
    ["is no newer than the receiver's", attachedConfiguration({ index: 0, voters: ["n1", "n9"] })],
    ["lacks the receiver", attachedConfiguration({ index: 5, voters: ["n2", "n9"] })],
    ["lacks the sender", attachedConfiguration({ index: 5, voters: ["n1", "n2"] })]
  ])("if its attached configuration %s", (_, attached) => {
    expectDropped(follower({ term: 2 }), "n9", { ...append, ...attached }, "NotAMember")
  })

  it("even if the sender was a member until its removal was committed", () => {
    const node = settledLeader({ voters: 4 }).changes(remove("n4"))
    acknowledgedBy(node, "n2", "n3", "n4")
    const vote = Build.requestVote({ term: 9, last: { index: 9, term: 8 }, leadershipTransfer: true })
    // The first heartbeat announces that the removal is committed. At the second, the leader forgets n4.
    node.firesHeartbeatTimer().firesHeartbeatTimer()
    expectDropped(node, "n4", vote, "NotAMember")
  })
})

describe("a node that was away while {n1, n2, n3} became {n1, n4, n5}", () => {
  const newer = attachedConfiguration({ index: 7, voters: ["n1", "n4", "n5"] })
  const away = () => follower({ term: 2, log: [1, 2] })

  it("follows a leader that sends the new configuration, and accepts its later messages without one", () => {
    const node = away()
    node.receives("n4", { ...Build.appendEntries({ term: 5, prev: { index: 2, term: 2 } }), ...newer })
    expect(node.state.role).toMatchObject({ leader: "n4" })
    node.receives("n4", Build.appendEntries({ term: 5, prev: { index: 2, term: 2 }, entries: [5] }))
    expect(node.log).toEqual([1, 2, 5])
  })

  it("grants a pre-vote and a vote to a candidate that sends the new configuration (thesis, section 4.1)", () => {
    const node = away()
    node.receives("n5", { ...Build.preVote({ term: 5, last: { index: 8, term: 4 } }), ...newer })
    expect(node.sent).toEqual([["n5", Build.preVoteReply({ term: 2, requestedTerm: 5, granted: true })]])
    node.receives("n5", { ...Build.requestVote({ term: 5, last: { index: 8, term: 4 } }), ...newer })
    expect(node.sent).toEqual([["n5", Build.voteReply({ term: 5, granted: true })]])
  })

  it("follows a leader that sends the new configuration, although its own log has a change that no other node has", () => {
    // After six entries and the no-op, its change gets index 8, as does the new leader's configuration.
    const node = leader({ term: 2, log: [1, 1, 1, 1, 1, 1] })
    acknowledgedBy(node, "n2").changes(add("n9"))
    node.receives("n4", {
      ...Build.appendEntries({ term: 5, prev: Build.beforeFirstEntry }),
      ...attachedConfiguration({ index: 8, voters: ["n1", "n4"] })
    })
    expect(node.state.role).toMatchObject({ leader: "n4" })
  })
})

describe("a node attaches a configuration, so that peers that are behind accept its messages", () => {
  it("a leader attaches it for a peer until the peer has acknowledged that entry", () => {
    const node = acknowledgedBy(settledLeader().changes(add("n4")), "n2")
    expect(node.takeAppendsTo("n4")).toMatchObject([{ configuration: { index: 2 } }])
    acknowledgedBy(node, "n4").proposes("a")
    expect(node.takeAppendsTo("n4").at(-1)).not.toHaveProperty("configuration")
  })

  it("a leader that removes a peer attaches the last configuration that contains both nodes", () => {
    // n4 is added at index 2, and removed at index 3.
    const node = settledLeader().changes(add("n4"))
    acknowledgedBy(node, "n2").changes(remove("n4"))
    expect(node.takeAppendsTo("n4")).toMatchObject([{ configuration: { index: 2 } }])
  })

  it("a pre-candidate attaches it for each voter", () => {
    // The node appends the promotion of n4 at index 3, is deposed, and times out.
    const node = settledLeader().changes(add("n4"))
    acknowledgedBy(node, "n2", "n4").changes(promote("n4"))
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 3, term: 2 } })).timesOut()
    for (const voter of ["n2", "n3", "n4"])
      expect(node.voteRequestFor(voter)).toMatchObject({ _tag: "PreVote", configuration: { index: 3 } })
  })

  it("a leader does not attach the cluster's initial membership, which all initial members know", () => {
    expect(leader({ term: 2 }).takeAppendsTo("n2").at(0)).not.toHaveProperty("configuration")
  })
})

// A node that stored a term near the largest safe integer could never start another election.
describe("an implausibly high term", () => {
  const vote = (inTerm: number) => Build.requestVote({ term: inTerm, last: { index: 9, term: 8 } })

  it("is refused even from a member if it is more than a billion ahead", () => {
    const limit = 2 + maxTermsAhead
    expectDropped(follower({ term: 2 }), "n2", vote(Number.MAX_SAFE_INTEGER - 1), "TermTooFarAhead")
    expectDropped(follower({ term: 2 }), "n2", vote(limit + 1), "TermTooFarAhead")
    expectDropped(leader({ term: 2 }), "n2", Build.staleTerm(limit + 1), "TermTooFarAhead")
    expect(follower({ term: 2 }).receives("n2", vote(limit)).state.currentTerm).toBe(limit)
  })

  it("is refused by a new node, which has no term to compare with, only above 2 ** 52", () => {
    expect(follower({ term: 0 }).receives("n2", vote(maxFirstTerm)).state.currentTerm).toBe(maxFirstTerm)
    expectDropped(follower({ term: 0 }), "n2", vote(maxFirstTerm + 1), "TermTooFarAhead")
  })
})

describe("a message that no correct member sends is dropped", () => {
  // The receiver is in term 3. As a follower it has no entries, and as the leader only its no-op.
  const last = { index: 1, term: 3 }

  /** A chunk of a snapshot up to index 5, which would be valid without `change`. */
  const chunkWith = (change: Partial<SnapshotMeta>): RaftMessage => {
    const chunk = Build.installSnapshot({ term: 3, last: { index: 5, term: 2 } })
    return { ...chunk, snapshot: { ...chunk.snapshot, ...change } }
  }

  const appendWithoutVoters = Build.appendEntries({
    term: 3,
    prev: Build.beforeFirstEntry,
    blocks: [Build.configuration({ index: 1, term: 3 }, noMembers)]
  })

  it.each<[string, RaftMessage]>([
    [
      "a vote request of a candidate that has entries of the requested term",
      Build.requestVote({ term: 3, last })
    ],
    [
      "a pre-vote request of a candidate that has entries of the requested term",
      Build.preVote({ term: 3, last })
    ],
    ["a configuration without a voter", appendWithoutVoters],
    [
      "a chunk after the end of its snapshot",
      Build.installSnapshot({ term: 3, last, sizeBytes: 5, offset: 5 })
    ],
    ["a snapshot whose obsoleteIndex is after its end", chunkWith({ obsoleteIndex: index(1_000) })],
    ["a snapshot of a later term", chunkWith({ lastTerm: term(4) })],
    ["a snapshot of a cluster without voters", chunkWith({ membership: noMembers })]
  ])("to a follower: %s", (_, message) => {
    expectDropped(follower({ term: 3 }), "n2", message, "Impossible")
  })

  it.each<[string, RaftMessage]>([
    ["an append of the leader's term", Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry })],
    ["a CommitNotice of the leader's term", Build.commitNotice({ term: 3, commit: 1 })],
    [
      "a snapshot chunk of the leader's term",
      Build.installSnapshot({ term: 3, last: { index: 5, term: 2 } })
    ],
    [
      "an answer to a round of heartbeats that has not begun",
      Build.accepted({ term: 3, match: 1, round: 1 })
    ],
    ["an acknowledgement of an entry that the leader does not have", Build.accepted({ term: 3, match: 2 })],
    [
      "a rejection at an index that the leader does not have",
      Build.rejected({ term: 3, prev: 2, conflict: { index: 1, term: 0 } })
    ],
    [
      "a conflict index after the rejected entry",
      Build.rejected({ term: 3, prev: 1, conflict: { index: 2, term: 0 } })
    ],
    [
      "a conflict index before the first entry",
      Build.rejected({ term: 3, prev: 1, conflict: Build.beforeFirstEntry })
    ],
    [
      "an installed snapshot that ends after the leader's log",
      Build.installReply({ term: 3, snapshotId: "n1-1", match: 2 })
    ]
  ])("to a leader: %s", (_, message) => {
    expectDropped(leader({ term: 3 }), "n2", message, "Impossible")
  })
})

describe("a follower with a faulty peer", () => {
  it("confirms no read on a ReadIndexReply from a node other than its leader", () => {
    const node = followerOf("n2", { term: 3 }).reads(1)
    const [, request] = node.sent[0]!
    assert(request._tag === "ReadIndex")
    const reply = Build.readIndexReply({ term: 3, requestId: request.requestId, readIndex: 0 })
    expect(node.receives("n3", reply).actions).toEqual([])
    expect(node.receives("n2", reply).actionsOf("ReadsConfirmed")).toHaveLength(1)
  })

  it("commits nothing on a CommitNotice for entries that the same leader has made it truncate", () => {
    // The leader first confirms that all four entries match its own, and then contradicts that.
    const node = followerOf("n2", { term: 3, log: [1, 1, 1, 1] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [2] }))
    node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
    expect([node.log, node.state.commitIndex]).toEqual([[1, 2], 0])
  })
})

describe("random messages", () => {
  const given = { term: 4, log: [1, 1, 2], committed: 2, learners: 1 }
  const receivers: ReadonlyArray<readonly [string, () => Subject]> = [
    ["follower", () => followerOf("n2", given)],
    ["follower without a leader", () => follower(given)],
    ["pre-candidate", () => preCandidate(given)],
    ["candidate", () => candidate(given)],
    ["leader", () => settledLeader(given)],
    ["node that is to join", () => follower({ term: 0, membership: noMembers })],
    ["node with a snapshot", () => follower({ term: 4, snapshot: { index: 3, term: 2 }, log: [2, 3] })]
  ]

  /** A well-formed message with wrong contents, whose terms and indexes are derived from the node's state. */
  const drawMessage = (node: Subject, rng: Rng): RaftMessage =>
    FaultyPeer.message((bound) => rng.below(bound), node.state)

  /** What a node does on its own between messages: heartbeats, election timeouts and replication. */
  const runTimers = (node: Subject, rng: Rng): void => {
    const heartbeatMillis = 20
    if (rng.happens(1 / 10)) node.waits(heartbeatMillis).firesHeartbeatTimer()
    if (rng.happens(1 / 50)) node.timesOut()
    for (const peer of ["n2", "n3"]) node.takeAppendsTo(peer)
  }

  it.each(receivers)("from a non-member change nothing at a %s, and get no answer", (_, makeNode) => {
    for (let seed = 1; seed <= scaled(100); seed++) {
      const node = makeNode()
      const rng = makeRng(seed)
      const before = node.state
      for (let count = 0; count < 5; count++) {
        node.receives(FaultyPeer.id, drawMessage(node, rng))
        expect(node.state).toBe(before)
        expect(node.sent).toEqual([])
      }
    }
  })

  it.each(receivers)(
    "from members break no invariant of a %s, remove no committed entry and raise its term only within the limit",
    (_, makeNode) => {
      for (let seed = 1; seed <= scaled(150); seed++) {
        const node = makeNode()
        const rng = makeRng(seed)
        for (let count = 0; count < 30; count++) {
          const before = node.state
          // `node.log` begins after the last entry of the snapshot, `node.base`.
          const committedEntries = node.log.slice(0, before.commitIndex - node.base.index)
          // n2, which leads in one of the cases, sends twice as often as the others.
          const from = rng.oneOf(["n1", "n2", "n2", "n3", "n4"])
          const message = drawMessage(node, rng)
          // `receives` throws if an invariant is broken. Snapshots are left out, because a follower cannot
          // check their contents.
          if (message._tag !== "InstallSnapshot") node.receives(from, message)
          expect(node.log.slice(0, committedEntries.length)).toEqual(committedEntries)
          expect(node.state.currentTerm).toBeLessThanOrEqual(before.currentTerm + maxTermsAhead)
          runTimers(node, rng)
        }
      }
    }
  )
})
