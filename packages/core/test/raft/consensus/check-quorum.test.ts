/**
 * Tests the two reasons for which a leader steps down voluntarily (see `StepDown`): no quorum answers it
 * (CheckQuorum; thesis, section 6.2), or its own disk hangs while another voter's does not.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). The election timeout is 100 ms, and the heartbeat interval 20 ms. `waits` only moves the clock;
 * the leader checks its quorum and its disk at `firesHeartbeatTimer`. `pauses` is a time in which the process
 * did not run, for example because of garbage collection. After `withSlowDisk`, a write finishes only when
 * the test calls `persists`.
 */
import { describe, expect, it } from "vitest"
import * as StepDown from "../../../src/internal/raft/consensus/StepDown.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, leader, type Subject } from "../../support/consensus/Harness.ts"

const electionTimeoutMillis = 100
const heartbeatMillis = 20
const heartbeatsPerTimeout = electionTimeoutMillis / heartbeatMillis
/** Long enough for any timeout to have expired. */
const veryLongMillis = 100 * electionTimeoutMillis

/** Lets `count` heartbeat intervals pass, in which no peer answers. */
const sendUnansweredHeartbeats = (node: Subject, count: number): void => {
  for (let beat = 0; beat < count; beat++) node.waits(heartbeatMillis).firesHeartbeatTimer()
}

describe("check quorum (thesis, section 6.2)", () => {
  // Several tests let peers answer part of the way through the first election timeout, and check at its end.
  const untilAnswerMillis = 60
  const restOfTimeoutMillis = electionTimeoutMillis - untilAnswerMillis

  it("a leader steps down without a new term when no quorum has answered for an election timeout", () => {
    const node = leader({ term: 4 })
      .waits(electionTimeoutMillis - 1)
      .firesHeartbeatTimer()
    expect(node.role).toBe("Leader")
    node.waits(1).firesHeartbeatTimer()
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: null })
    expect([node.state.currentTerm, node.state.votedFor]).toEqual([4, "n1"])
  })

  it("a leader that steps down refuses waiting reads and the next command", () => {
    const readId = 1
    const node = leader({ term: 4 }).reads(readId).waits(electionTimeoutMillis).firesHeartbeatTimer()
    expect(node.actionsOf("ReadsRefused")).toEqual([{ _tag: "ReadsRefused", readIds: [readId] }])
    node.proposes("a")
    expect(node.actions).toEqual([{ _tag: "ProposalsRefused", reason: "NotLeader" }])
  })

  it.each([
    { voters: 3, answering: ["n2"], leads: true },
    { voters: 4, answering: ["n2"], leads: false },
    { voters: 4, answering: ["n2", "n3"], leads: true },
    { voters: 5, answering: ["n2"], leads: false },
    { voters: 5, answering: ["n2", "n3"], leads: true }
  ])(
    "with $voters voters, of which $answering answer, the leader keeps its role: $leads",
    ({ voters, answering, leads }) => {
      const node = leader({ term: 4, voters, learners: 1 }).waits(untilAnswerMillis)
      // The learner answers too, but must not count.
      const learner = `n${voters + 1}`
      for (const peer of [...answering, learner]) node.receives(peer, Build.accepted({ term: 4, match: 0 }))
      node.waits(restOfTimeoutMillis).firesHeartbeatTimer()
      expect(node.role).toBe(leads ? "Leader" : "Follower")
    }
  )

  it("a rejected append counts as an answer", () => {
    const node = leader({ term: 4, log: [1] }).waits(untilAnswerMillis)
    node.receives("n2", Build.rejected({ term: 4, prev: 1, conflict: { index: 1, term: 0 } }))
    expect(node.waits(restOfTimeoutMillis).firesHeartbeatTimer().role).toBe("Leader")
  })

  it("an answer of an earlier term does not count", () => {
    const node = leader({ term: 4 })
      .waits(untilAnswerMillis)
      .receives("n2", Build.accepted({ term: 3, match: 1 }))
    expect(node.waits(restOfTimeoutMillis).firesHeartbeatTimer().role).toBe("Follower")
  })

  it("a leader does not count a pause of its own process as silence of its followers", () => {
    const node = leader({ term: 4 })
      .waits(heartbeatMillis)
      .firesHeartbeatTimer()
      .waits(heartbeatMillis)
      .pauses(5000)
      .firesHeartbeatTimer()
    expect(node.role).toBe("Leader")
    // If no answers arrive after the pause, the leader steps down as usual.
    sendUnansweredHeartbeats(node, heartbeatsPerTimeout)
    expect(node.role).toBe("Follower")
  })

  it("a pause of the process does not reset the time without answers before it", () => {
    const node = leader({ term: 4 })
    // When the pause begins, the silence is one heartbeat interval short of the timeout.
    sendUnansweredHeartbeats(node, heartbeatsPerTimeout - 2)
    node.waits(heartbeatMillis)
    expect(node.pauses(1000).firesHeartbeatTimer().role).toBe("Leader")
    expect(node.waits(heartbeatMillis).firesHeartbeatTimer().role).toBe("Follower")
  })

  it("a heartbeat that is due after the leader stepped down changes nothing", () => {
    const node = leader({ term: 4 })
      .withSlowDisk()
      .proposes("a")
      .waits(electionTimeoutMillis)
      .firesHeartbeatTimer()
    const { state } = node
    expect(state.role._tag).toBe("Follower")
    expect(node.waits(heartbeatMillis).firesHeartbeatTimer().state).toBe(state)
  })

  it("a leader that is the only voter never steps down", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).waits(veryLongMillis).firesHeartbeatTimer()
    expect(node.role).toBe("Leader")
  })

  it("without CheckQuorum a leader keeps its role although no follower answers", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .waits(veryLongMillis)
      .firesHeartbeatTimer()
    expect(node.role).toBe("Leader")
  })

  it("a leader that has stepped down grants a pre-vote to another node", () => {
    const node = leader({ term: 4, config: { preVote: true } })
      .waits(electionTimeoutMillis)
      .firesHeartbeatTimer()
    node.receives("n2", Build.preVote({ term: 5, last: { index: 1, term: 4 } }))
    expect(node.sent).toEqual([["n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true })]])
  })

  it("a leader that can send but not receive steps down and stops sending appends", () => {
    const node = leader({ term: 4 })
    sendUnansweredHeartbeats(node, heartbeatsPerTimeout)
    expect(node.role).toBe("Follower")
    expect(node.takeAppendsTo("n2")).toEqual([])
  })
})

describe("a node's last contact with its cluster", () => {
  it("is when a quorum last answered it, or, once it follows, its leader's last message", () => {
    const node = leader({ term: 4 })
    const electedMillis = node.nowMillis
    const lastContactAt = (nowMillis: number) => StepDown.lastContactMillis(node.state, nowMillis)

    // Before any answer, the election counts as the last contact.
    node.waits(30)
    expect(lastContactAt(electedMillis + 30)).toBe(electedMillis)

    // With n2's answer, the leader has heard from a quorum.
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(lastContactAt(electedMillis + 40)).toBe(electedMillis + 30)

    // n2 takes over in term 5.
    node.waits(20).receives("n2", Build.appendEntries({ term: 5, prev: Build.beforeFirstEntry }))
    node.waits(50)
    expect(lastContactAt(electedMillis + 100)).toBe(electedMillis + 50)
  })

  it("is infinitely long ago for a follower that has never heard from a leader", () => {
    const node = follower({ term: 4 }).waits(80)
    expect(StepDown.lastContactMillis(node.state, node.nowMillis)).toBe(Number.NEGATIVE_INFINITY)
  })
})

describe("a leader whose own disk hangs", () => {
  const almostTimeoutMillis = electionTimeoutMillis - heartbeatMillis

  /**
   * Sends heartbeats for `millis`, or until the leader steps down. Both peers answer each of them, and
   * acknowledge the entries up to `match`: by default all, so that they are ahead of the leader's disk.
   */
  const runAnsweredHeartbeats = (
    node: Subject,
    millis: number,
    { match }: { match: number } = { match: node.state.log.lastIndex }
  ): Subject => {
    for (let passed = 0; passed < millis && node.role === "Leader"; passed += heartbeatMillis) {
      node.waits(heartbeatMillis)
      for (const peer of ["n2", "n3"]) node.receives(peer, Build.accepted({ term: 4, match }))
      node.firesHeartbeatTimer()
    }
    return node
  }

  /** A leader whose write of a command has just begun, right after a heartbeat, and will never finish. */
  const leaderWithHungWrite = () => leader({ term: 4 }).withSlowDisk().firesHeartbeatTimer().proposes("a")

  it("steps down after an election timeout, although a quorum answers its heartbeats", () => {
    const node = leaderWithHungWrite()
    expect(runAnsweredHeartbeats(node, almostTimeoutMillis).role).toBe("Leader")
    expect(runAnsweredHeartbeats(node, heartbeatMillis).role).toBe("Follower")
  })

  it("sends TimeoutNow to a peer with all committed entries at the moment when it steps down", () => {
    const node = leaderWithHungWrite()
    runAnsweredHeartbeats(node, almostTimeoutMillis)
    expect(node.sent.filter(([, message]) => message._tag === "TimeoutNow")).toEqual([])
    runAnsweredHeartbeats(node, heartbeatMillis)
    expect(node.sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("steps down without CheckQuorum, too", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .withSlowDisk()
      .proposes("a")
    expect(runAnsweredHeartbeats(node, 2 * electionTimeoutMillis).role).toBe("Follower")
  })

  it("keeps its role while the disk is slow but finishes writes", () => {
    const node = leader({ term: 4 }).withSlowDisk()
    for (let write = 0; write < 10; write++) {
      node.proposes("a").proposes("b")
      runAnsweredHeartbeats(node, almostTimeoutMillis)
      // Only the oldest write finishes, so the disk falls further behind each time.
      expect(node.persists(1).role).toBe("Leader")
    }
  })

  it("keeps its role as long as no other voter has stored more, and transfers leadership a timeout after one has", () => {
    const node = leader({ term: 4, learners: 1 }).withSlowDisk().proposes("a")
    // Only the learner n4 has the new entry, and it could not take over. The voters have only the no-op.
    node.receives("n4", Build.accepted({ term: 4, match: 2 }))
    expect(runAnsweredHeartbeats(node, 5000, { match: 1 }).role).toBe("Leader")
    // Now the voters have the new entry too.
    expect(runAnsweredHeartbeats(node, almostTimeoutMillis).role).toBe("Leader")
    expect(runAnsweredHeartbeats(node, heartbeatMillis).sent).toEqual([
      ["n2", { _tag: "TimeoutNow", term: 4 }]
    ])
  })

  // The limit is four times the slower of the last two writes, but between 1 and 20 election timeouts.
  it.each([
    { writes: [25, 25], limit: 100 },
    { writes: [1, 200], limit: 800 },
    { writes: [200, 1], limit: 800 },
    { writes: [200, 1, 1], limit: 100 },
    { writes: [60_000], limit: 2000 }
  ])(
    "after writes that took $writes ms, transfers leadership when a write has hung for $limit ms",
    ({ limit, writes }) => {
      const node = leader({ term: 4 })
        .withSlowDisk()
        .reportsWriteTimes(...writes)
        .firesHeartbeatTimer()
        .proposes("a")
      expect(runAnsweredHeartbeats(node, limit - heartbeatMillis).role).toBe("Leader")
      expect(runAnsweredHeartbeats(node, heartbeatMillis).sent).toEqual([
        ["n2", { _tag: "TimeoutNow", term: 4 }]
      ])
    }
  )

  it("does not count a pause of the process, but counts the time before it", () => {
    const node = leaderWithHungWrite()
    // When the pause begins, the write has hung for one heartbeat interval less than the timeout.
    runAnsweredHeartbeats(node, almostTimeoutMillis - heartbeatMillis)
    node.waits(heartbeatMillis)
    expect(node.pauses(1000).firesHeartbeatTimer().role).toBe("Leader")
    expect(runAnsweredHeartbeats(node, heartbeatMillis).role).toBe("Follower")
  })

  it("does not count the time in which slow queries block its event loop, but still notices a disk that hangs", () => {
    const node = leaderWithHungWrite()
    const blockedMillis = 50
    // In each round only the heartbeat interval counts, so it takes five rounds to complete the timeout.
    const roles: Array<string> = []
    for (let round = 0; round < heartbeatsPerTimeout; round++) {
      node.waits(heartbeatMillis).pauses(blockedMillis)
      node.receives("n2", Build.accepted({ term: 4, match: 2 })).firesHeartbeatTimer()
      roles.push(node.role)
    }
    expect(roles).toEqual(["Leader", "Leader", "Leader", "Leader", "Follower"])
  })

  it("keeps its role while there is nothing to write", () => {
    expect(runAnsweredHeartbeats(leader({ term: 4 }).withSlowDisk(), 1000).role).toBe("Leader")
  })

  it("counts from the start of the unfinished write, not from the end of the last finished one", () => {
    const node = runAnsweredHeartbeats(leader({ term: 4 }).withSlowDisk(), 1000).proposes("a")
    expect(runAnsweredHeartbeats(node, almostTimeoutMillis).role).toBe("Leader")
  })

  it("does not step down if it is the only voter", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).withSlowDisk().proposes("a")
    expect(
      node.waits(veryLongMillis).firesHeartbeatTimer().waits(veryLongMillis).firesHeartbeatTimer().role
    ).toBe("Leader")
  })

  it("after stepping down, requests no votes until its disk has stored its own vote", () => {
    const node = leader({ term: 4 }).withSlowDisk().proposes("a")
    runAnsweredHeartbeats(node, 2 * electionTimeoutMillis)
    node.timesOut()
    node.receives("n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true }))
    expect([node.role, node.voteRequestFor("n2")]).toEqual(["Candidate", undefined])
    expect(node.persists().voteRequestFor("n2")).toMatchObject({ _tag: "RequestVote", term: 5 })
  })
})
