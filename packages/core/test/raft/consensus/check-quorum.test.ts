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

/** Lets `count` heartbeat intervals pass, in which no peer answers. */
const sendUnansweredHeartbeats = (node: Subject, count: number): void => {
  for (let beat = 0; beat < count; beat++) node.waits(heartbeatMillis).firesHeartbeatTimer()
}

describe("check quorum (thesis, section 6.2)", () => {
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
    const node = leader({ term: 4 }).reads(1).waits(electionTimeoutMillis).firesHeartbeatTimer()
    expect(node.actionsOf("ReadsRefused")).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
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
      const node = leader({ term: 4, voters, learners: 1 }).waits(60)
      // The learner answers too, but must not count.
      const learner = `n${voters + 1}`
      for (const peer of [...answering, learner]) node.receives(peer, Build.accepted({ term: 4, match: 0 }))
      node.waits(40).firesHeartbeatTimer()
      expect(node.role).toBe(leads ? "Leader" : "Follower")
    }
  )

  it("a rejected append counts as an answer", () => {
    const node = leader({ term: 4, log: [1] }).waits(60)
    node.receives("n2", Build.rejected({ term: 4, prev: 1, conflict: { index: 1, term: 0 } }))
    expect(node.waits(40).firesHeartbeatTimer().role).toBe("Leader")
  })

  it("an answer of an earlier term does not count", () => {
    const node = leader({ term: 4 })
      .waits(60)
      .receives("n2", Build.accepted({ term: 3, match: 1 }))
    expect(node.waits(40).firesHeartbeatTimer().role).toBe("Follower")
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
    sendUnansweredHeartbeats(node, 5)
    expect(node.role).toBe("Follower")
  })

  it("a pause of the process does not reset the time without answers before it", () => {
    const node = leader({ term: 4 })
    // The silence lasts 80 ms before the pause, and one more heartbeat interval after it completes the
    // timeout.
    sendUnansweredHeartbeats(node, 3)
    expect(node.waits(heartbeatMillis).pauses(1000).firesHeartbeatTimer().role).toBe("Leader")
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

  it("a node's last contact is when a quorum last answered it, or, once it follows, its leader's last message", () => {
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

  it("a follower that has never heard from a leader has no last contact", () => {
    expect(StepDown.lastContactMillis(follower({ term: 4 }).state, 80)).toBe(Number.NEGATIVE_INFINITY)
  })

  it("a leader that is the only voter never steps down", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).waits(10_000).firesHeartbeatTimer()
    expect(node.role).toBe("Leader")
  })

  it("without CheckQuorum a leader keeps its role although no follower answers", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .waits(10_000)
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

  it("a leader that can send but not receive steps down and stops sending, so that the others can elect a leader", () => {
    const node = leader({ term: 4 })
    sendUnansweredHeartbeats(node, 5)
    expect(node.role).toBe("Follower")
    expect(node.takeAppendsTo("n2")).toEqual([])
  })
})

describe("a leader whose own disk hangs", () => {
  const almostTimeoutMillis = electionTimeoutMillis - heartbeatMillis

  /**
   * Sends heartbeats for `millis`, or until the leader steps down. Both peers answer each of them, and
   * acknowledge the entries up to `match`: by default all, so that they are ahead of the leader's disk.
   */
  const leadsFor = (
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

  it("steps down after an election timeout, although a quorum answers its heartbeats", () => {
    const node = leader({ term: 4 }).withSlowDisk().firesHeartbeatTimer().proposes("a")
    expect(leadsFor(node, almostTimeoutMillis).role).toBe("Leader")
    expect(leadsFor(node, heartbeatMillis).role).toBe("Follower")
  })

  it("sends TimeoutNow to a peer with all committed entries at the moment when it steps down", () => {
    const node = leader({ term: 4 }).withSlowDisk().firesHeartbeatTimer().proposes("a")
    leadsFor(node, almostTimeoutMillis)
    expect(node.sent.filter(([, message]) => message._tag === "TimeoutNow")).toEqual([])
    leadsFor(node, heartbeatMillis)
    expect(node.sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("steps down without CheckQuorum, too", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .withSlowDisk()
      .proposes("a")
    expect(leadsFor(node, 2 * electionTimeoutMillis).role).toBe("Follower")
  })

  it("keeps its role while the disk is slow but finishes writes", () => {
    const node = leader({ term: 4 }).withSlowDisk()
    for (let write = 0; write < 10; write++) {
      node.proposes("a").proposes("b")
      expect(leadsFor(node, almostTimeoutMillis).persists(1).role).toBe("Leader")
    }
  })

  it("keeps its role as long as no other voter has stored more, and transfers leadership a timeout after one has", () => {
    const node = leader({ term: 4, learners: 1 }).withSlowDisk().proposes("a")
    // Only the learner n4 has the new entry, and it could not take over. The voters have only the no-op.
    node.receives("n4", Build.accepted({ term: 4, match: 2 }))
    expect(leadsFor(node, 5000, { match: 1 }).role).toBe("Leader")
    // Now the voters have the new entry too.
    expect(leadsFor(node, almostTimeoutMillis).role).toBe("Leader")
    expect(leadsFor(node, heartbeatMillis).sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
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
      expect(leadsFor(node, limit - heartbeatMillis).role).toBe("Leader")
      expect(leadsFor(node, heartbeatMillis).sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
    }
  )

  it("does not count a pause of the process, but counts the time before it", () => {
    const node = leader({ term: 4 }).withSlowDisk().firesHeartbeatTimer().proposes("a")
    // The write has hung for 80 ms when the pause begins.
    expect(leadsFor(node, 60).waits(heartbeatMillis).pauses(1000).firesHeartbeatTimer().role).toBe("Leader")
    expect(leadsFor(node, heartbeatMillis).role).toBe("Follower")
  })

  it("does not count the time in which slow queries block its event loop, but still notices a disk that hangs", () => {
    const node = leader({ term: 4 }).withSlowDisk().firesHeartbeatTimer().proposes("a")
    // Each round takes 70 ms, of which a query blocks 50. So only the fifth completes the election timeout.
    const roleAfterRound = () =>
      node
        .waits(heartbeatMillis)
        .pauses(50)
        .receives("n2", Build.accepted({ term: 4, match: 2 }))
        .firesHeartbeatTimer().role
    const roles = Array.from({ length: 5 }, roleAfterRound)
    expect(roles).toEqual(["Leader", "Leader", "Leader", "Leader", "Follower"])
  })

  it("keeps its role while there is nothing to write", () => {
    expect(leadsFor(leader({ term: 4 }).withSlowDisk(), 1000).role).toBe("Leader")
  })

  it("counts from the start of the unfinished write, not from the end of the last finished one", () => {
    const node = leadsFor(leader({ term: 4 }).withSlowDisk(), 1000).proposes("a")
    expect(leadsFor(node, almostTimeoutMillis).role).toBe("Leader")
  })

  it("does not step down if it is the only voter", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).withSlowDisk().proposes("a")
    expect(node.waits(10_000).firesHeartbeatTimer().waits(10_000).firesHeartbeatTimer().role).toBe("Leader")
  })

  it("after stepping down, requests no votes until its disk has stored its own vote", () => {
    const node = leadsFor(
      leader({ term: 4 }).withSlowDisk().proposes("a"),
      2 * electionTimeoutMillis
    ).timesOut()
    node.receives("n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true }))
    expect([node.role, node.voteRequestFor("n2")]).toEqual(["Candidate", undefined])
    expect(node.persists().voteRequestFor("n2")).toMatchObject({ _tag: "RequestVote", term: 5 })
  })
})
