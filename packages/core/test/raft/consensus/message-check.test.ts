/** Which messages a node accepts: those from members, and from nodes that joined while it was away. */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { Configuration } from "../../../src/internal/raft/model/Membership.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import * as FaultyPeer from "@effect-raft/testing/internal/simulation/FaultyPeer"
import * as Build from "../../support/consensus/Build.ts"
import { add, acknowledgedBy, promote, remove, settled } from "../../support/consensus/Changes.ts"
import {
  candidate,
  follower,
  followerOf,
  index,
  leader,
  preCandidate,
  type Subject
} from "../../support/consensus/Harness.ts"

const none = { _tag: "Simple", voters: [], learners: [] } as const

/** In force from `at` on, with these voters. */
const configurationAt = (
  at: number,
  ...voters: ReadonlyArray<string>
): { readonly configuration: Configuration } => ({
  configuration: {
    index: index(at),
    membership: Membership.ofVoters(Object.fromEntries(voters.map((voter) => [voter, `memory:${voter}`])))
  }
})

const refused = (from: string, message: RaftMessage["_tag"], reason: string) => [
  { _tag: "MessageDropped", from, message, reason }
]

/** Expects that `message` is dropped and changes nothing. */
const expectRefused = (node: Subject, from: string, message: RaftMessage, reason: string): void => {
  const before = node.state
  expect(node.receives(from, message).actions).toEqual(refused(from, message._tag, reason))
  expect(node.state).toBe(before)
}

describe("a process that is not a member", () => {
  const append = Build.appendEntries({ term: 9, prev: Build.start, entries: [9] })

  it.each([
    ["follower", () => follower({ term: 2, log: [1] })],
    ["candidate", () => candidate({ term: 2, log: [1] })],
    ["leader", () => leader({ term: 2, log: [1] })]
  ])("changes neither term, vote nor log of a %s", (_, node) => {
    const vote = Build.requestVote({ term: 3, last: { index: 9, term: 2 } })
    expectRefused(node(), "stranger", vote, "NotAMember")
    expectRefused(node(), "stranger", { ...vote, leadershipTransfer: true }, "NotAMember")
    expectRefused(node(), "stranger", append, "NotAMember")
    expectRefused(node(), "stranger", Build.staleTerm(9), "ReplyFromNonMember")
  })

  it("is also a process that uses the id of the receiver", () => {
    expectRefused(follower({ term: 2 }), "n1", { ...append, ...configurationAt(1, "n1", "n2") }, "NotAMember")
  })

  it("is not accepted with a configuration that the node already has, or that lacks the receiver or the sender", () => {
    expectRefused(follower({ term: 2 }), "n9", { ...append, ...configurationAt(0, "n1", "n9") }, "NotAMember")
    expectRefused(follower({ term: 2 }), "n9", { ...append, ...configurationAt(5, "n2", "n9") }, "NotAMember")
    expectRefused(follower({ term: 2 }), "n9", { ...append, ...configurationAt(5, "n1", "n2") }, "NotAMember")
  })

  it("is also a removed node, after its removal is committed", () => {
    const node = acknowledgedBy(settled({ voters: 4 }).changes(remove("n4")), "n2", "n3", "n4")
    const vote = Build.requestVote({ term: 9, last: { index: 9, term: 8 }, leadershipTransfer: true })
    node.heartbeatDue().heartbeatDue()
    expectRefused(node, "n4", vote, "NotAMember")
  })
})

describe("a node that was away while {n1, n2, n3} became {n1, n4, n5}", () => {
  const newer = configurationAt(7, "n1", "n4", "n5")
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
    const node = leader({ term: 2, log: [1, 1, 1, 1, 1, 1] })
    acknowledgedBy(node, "n2").changes(add("n9"))
    node.receives("n4", {
      ...Build.appendEntries({ term: 5, prev: Build.start }),
      ...configurationAt(8, "n1", "n4")
    })
    expect(node.state.role).toMatchObject({ leader: "n4" })
  })
})

describe("a node sends the configuration, so that peers accept its messages", () => {
  it("a leader sends the configuration to a peer until the peer has it", () => {
    const node = acknowledgedBy(settled().changes(add("n4")), "n2")
    expect(node.replicatesTo("n4")).toMatchObject([{ configuration: { index: 2 } }])
    acknowledgedBy(node, "n4").proposes("a")
    expect(node.replicatesTo("n4").at(-1)).not.toHaveProperty("configuration")
  })

  it("a leader that removes a peer sends it the last configuration that contains both", () => {
    const node = settled().changes(add("n4"))
    acknowledgedBy(node, "n2").changes(remove("n4"))
    expect(node.replicatesTo("n4")).toMatchObject([{ configuration: { index: 2 } }])
  })

  it("a candidate sends the configuration to each voter", () => {
    const node = acknowledgedBy(settled().changes(add("n4")), "n2", "n4").changes(promote("n4"))
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 3, term: 2 } })).timesOut()
    expect(node.requestsTo("n4")).toMatchObject({ _tag: "PreVote", configuration: { index: 3 } })
  })

  it("a leader does not send the initial configuration of the cluster", () => {
    expect(leader({ term: 2 }).replicatesTo("n2").at(0)).not.toHaveProperty("configuration")
  })
})

describe("a term that no cluster reaches", () => {
  const vote = (term: number) => Build.requestVote({ term, last: { index: 9, term: 8 } })

  it("is refused even from a member", () => {
    expectRefused(follower({ term: 2 }), "n2", vote(Number.MAX_SAFE_INTEGER - 1), "TermTooFarAhead")
    expectRefused(follower({ term: 2 }), "n2", vote(1_000_000_003), "TermTooFarAhead")
    expectRefused(leader({ term: 2 }), "n2", Build.staleTerm(1_000_000_003), "TermTooFarAhead")
    expect(follower({ term: 2 }).receives("n2", vote(1_000_000_002)).state.currentTerm).toBe(1_000_000_002)
  })

  it("a new node accepts any term that is not too close to the limit", () => {
    expect(follower({ term: 0 }).receives("n2", vote(2 ** 52)).state.currentTerm).toBe(2 ** 52)
    expectRefused(follower({ term: 0 }), "n2", vote(2 ** 52 + 1), "TermTooFarAhead")
  })
})

describe("a message that no correct member sends is dropped", () => {
  const last = { index: 1, term: 3 }
  const snapshotOf = (change: Partial<SnapshotMeta>): RaftMessage => {
    const chunk = Build.installSnapshot({ term: 3, last: { index: 5, term: 2 } })
    return { ...chunk, snapshot: { ...chunk.snapshot, ...change } }
  }
  const garbage = (kind: "Configuration") =>
    Build.appendEntries({
      term: 3,
      prev: Build.start,
      blocks: [{ ...Build.configuration({ index: 1, term: 3 }, none), ...{ kind } }]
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
    ["a configuration without a voter", garbage("Configuration")],
    [
      "a chunk after the end of its snapshot",
      Build.installSnapshot({ term: 3, last, sizeBytes: 5, offset: 5 })
    ],
    ["a snapshot with obsolete entries after its end", snapshotOf({ obsoleteIndex: index(1_000) })],
    ["a snapshot of a later term", snapshotOf({ lastTerm: Build.staleTerm(4).term })],
    ["a snapshot of a cluster without voters", snapshotOf({ membership: none })]
  ])("to a follower: %s", (_, message) => {
    expectRefused(follower({ term: 3 }), "n2", message, "Impossible")
  })

  it.each<[string, RaftMessage]>([
    ["an append of the leader's term", Build.appendEntries({ term: 3, prev: Build.start })],
    ["a CommitNotice of the leader's term", Build.commitNotice({ term: 3, commit: 1 })],
    [
      "a snapshot chunk of the leader's term",
      Build.installSnapshot({ term: 3, last: { index: 5, term: 2 } })
    ],
    ["an answer to a round that has not begun", Build.accepted({ term: 3, match: 1, round: 1 })],
    ["an acknowledgement of an entry that the leader does not have", Build.accepted({ term: 3, match: 2 })],
    [
      "a rejection at an index that the leader does not have",
      Build.rejected({ term: 3, prev: 2, conflict: { index: 1, term: 0 } })
    ],
    [
      "a conflict index after the rejected entry",
      Build.rejected({ term: 3, prev: 1, conflict: { index: 2, term: 0 } })
    ],
    ["a conflict index before the first entry", Build.rejected({ term: 3, prev: 1, conflict: Build.start })],
    [
      "an installed snapshot that ends after the leader's log",
      Build.installReply({ term: 3, snapshotId: "n1-1", match: 2 })
    ]
  ])("to a leader: %s", (_, message) => {
    expectRefused(leader({ term: 3 }), "n2", message, "Impossible")
  })

  it("a ReadIndexReply of a node that is not the leader confirms no read", () => {
    const node = followerOf("n2", { term: 3 }).reads(1)
    const [, question] = node.sent[0]!
    const requestId = (question as Extract<RaftMessage, { readonly _tag: "ReadIndex" }>).requestId
    const answer = Build.readIndexReply({ term: 3, requestId, readIndex: 0 })
    expect(node.receives("n3", answer).actions).toEqual([])
    expect(node.receives("n2", answer).actionsOf("ReadsConfirmed")).toHaveLength(1)
  })
})

it("a CommitNotice commits nothing after the log's end, although a faulty peer has had verified entries removed", () => {
  const node = followerOf("n2", { term: 3, log: [1, 1, 1, 1] })
  node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [2] }))
  node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
  expect([node.log, node.state.commitIndex]).toEqual([[1, 2], 0])
})

describe("random messages", () => {
  const log = [1, 1, 2]
  const roles: ReadonlyArray<readonly [string, () => Subject]> = [
    ["follower", () => followerOf("n2", { term: 4, log, committed: 2, learners: 1 })],
    ["follower without a leader", () => follower({ term: 4, log, committed: 2, learners: 1 })],
    ["pre-candidate", () => preCandidate({ term: 4, log, committed: 2, learners: 1 })],
    ["candidate", () => candidate({ term: 4, log, committed: 2, learners: 1 })],
    ["leader", () => settled({ term: 4, log, committed: 2, learners: 1 })],
    ["node that is to join", () => follower({ term: 0, membership: none })],
    ["node with a snapshot", () => follower({ term: 4, snapshot: { index: 3, term: 2 }, log: [2, 3] })]
  ]

  /** Events that are not messages: heartbeats, election timeouts and replication. */
  const runTimers = (node: Subject, rng: Rng): void => {
    if (rng.happens(1 / 10)) node.waits(20).heartbeatDue()
    if (rng.happens(1 / 50)) node.timesOut()
    for (const peer of ["n2", "n3"]) node.replicatesTo(peer)
  }

  it.each(roles)("from a non-member change nothing at a %s", (_, make) => {
    for (let seed = 1; seed <= scaled(100); seed++) {
      const [node, rng] = [make(), makeRng(seed)]
      const before = node.state
      for (let count = 0; count < 5; count++) {
        node.receives(
          FaultyPeer.id,
          FaultyPeer.message((bound) => rng.below(bound), node.state)
        )
        expect(node.state).toBe(before)
        expect(node.sent).toEqual([])
      }
    }
  })

  it.each(roles)(
    "from members break no assertion of a %s, remove no committed entry and raise its term only within the limit",
    (_, make) => {
      for (let seed = 1; seed <= scaled(150); seed++) {
        const [node, rng] = [make(), makeRng(seed)]
        for (let count = 0; count < 30; count++) {
          const before = node.state
          const committed = node.log.slice(0, before.commitIndex - node.base.index)
          const from = rng.oneOf(["n1", "n2", "n2", "n3", "n4"])
          const message = FaultyPeer.message((bound) => rng.below(bound), before)
          // The contents of a snapshot come from the leader; a follower cannot check them.
          if (message._tag !== "InstallSnapshot") node.receives(from, message)
          expect(node.log.slice(0, committed.length)).toEqual(committed)
          expect(node.state.currentTerm).toBeLessThanOrEqual(before.currentTerm + 1_000_000_000)
          runTimers(node, rng)
        }
      }
    }
  )
})
