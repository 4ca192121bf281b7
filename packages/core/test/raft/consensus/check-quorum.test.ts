/** CheckQuorum: a leader steps down if no quorum answers (thesis, section 6.2). */
import { describe, expect, it } from "vitest"
import * as StepDown from "../../../src/internal/raft/consensus/StepDown.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, leader, type Subject } from "../../support/consensus/Harness.ts"

describe("check quorum (thesis, section 6.2)", () => {
  it("a leader steps down without a new term when no quorum has answered for an election timeout", () => {
    const node = leader({ term: 4 }).waits(99).heartbeatDue()
    expect(node.role).toBe("Leader")
    node.waits(1).heartbeatDue()
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: null })
    expect([node.state.currentTerm, node.state.votedFor]).toEqual([4, "n1"])
  })

  it("a leader that steps down refuses waiting reads and the next command", () => {
    const node = leader({ term: 4 }).reads(1).waits(100).heartbeatDue()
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
  ])("the leader keeps its role if $answering of $voters answer: $leads", ({ voters, answering, leads }) => {
    const node = leader({ term: 4, voters, learners: 1 }).waits(60)
    for (const peer of [...answering, `n${voters + 1}`])
      node.receives(peer, Build.accepted({ term: 4, match: 0 }))
    node.waits(40).heartbeatDue()
    expect(node.role).toBe(leads ? "Leader" : "Follower")
  })

  it("a rejected append counts as an answer", () => {
    const node = leader({ term: 4, log: [1] }).waits(60)
    node.receives("n2", Build.rejected({ term: 4, prev: 1, conflict: { index: 1, term: 0 } }))
    expect(node.waits(40).heartbeatDue().role).toBe("Leader")
  })

  it("an answer of an earlier term does not count", () => {
    const node = leader({ term: 4 })
      .waits(60)
      .receives("n2", Build.accepted({ term: 3, match: 1 }))
    expect(node.waits(40).heartbeatDue().role).toBe("Follower")
  })

  it("a leader does not count a pause of its own process as silence of its followers", () => {
    const node = leader({ term: 4 }).waits(20).heartbeatDue().waits(20).pauses(5000).heartbeatDue()
    expect(node.role).toBe("Leader")
    // If no answers arrive after the pause, the leader steps down as usual.
    for (let beat = 0; beat < 5; beat++) node.waits(20).heartbeatDue()
    expect(node.role).toBe("Follower")
  })

  it("a pause of the process does not reset the time without answers before it", () => {
    const node = leader({ term: 4 })
    for (let beat = 0; beat < 3; beat++) node.waits(20).heartbeatDue()
    expect(node.waits(20).pauses(1000).heartbeatDue().role).toBe("Leader")
    expect(node.waits(20).heartbeatDue().role).toBe("Follower")
  })

  it("a heartbeat that is due after the leader stepped down changes nothing", () => {
    const node = leader({ term: 4 }).withSlowDisk().proposes("a").waits(100).heartbeatDue()
    const { state } = node
    expect(state.role._tag).toBe("Follower")
    expect(node.waits(20).heartbeatDue().state).toBe(state)
  })

  it("a leader knows when a quorum last answered, and a follower when its leader last sent a message", () => {
    const node = leader({ term: 4 })
    const elected = node.nowMillis
    expect(StepDown.lastContactMillis(node.waits(30).state, elected + 30)).toBe(elected)
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
    expect(StepDown.lastContactMillis(node.state, elected + 40)).toBe(elected + 30)
    node.waits(20).receives("n2", Build.appendEntries({ term: 5, prev: Build.start }))
    expect(StepDown.lastContactMillis(node.waits(50).state, elected + 100)).toBe(elected + 50)
    expect(StepDown.lastContactMillis(follower({ term: 4 }).state, 80)).toBe(Number.NEGATIVE_INFINITY)
  })

  it("a leader that is the only voter never steps down", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).waits(10_000).heartbeatDue()
    expect(node.role).toBe("Leader")
  })

  it("without CheckQuorum a leader keeps its role although no follower answers", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .waits(10_000)
      .heartbeatDue()
    expect(node.role).toBe("Leader")
  })

  it("a leader that has stepped down grants a pre-vote to another node", () => {
    const node = leader({ term: 4, config: { preVote: true } })
      .waits(100)
      .heartbeatDue()
    node.receives("n2", Build.preVote({ term: 5, last: { index: 1, term: 4 } }))
    expect(node.sent).toEqual([["n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true })]])
  })

  it("a leader that can send but not receive steps down and stops sending, so that the others can elect a leader", () => {
    const node = leader({ term: 4 })
    for (let beat = 0; beat < 5; beat++) node.waits(20).heartbeatDue()
    expect(node.role).toBe("Follower")
    expect(node.replicatesTo("n2")).toEqual([])
  })
})

describe("a leader whose own disk hangs", () => {
  /** Sends heartbeats for `millis` while both peers answer, by default with all its entries. */
  const leadsFor = (node: Subject, millis: number, match: number = node.state.log.lastIndex): Subject => {
    for (let passed = 0; passed < millis && node.role === "Leader"; passed += 20) {
      node.waits(20)
      for (const peer of ["n2", "n3"]) node.receives(peer, Build.accepted({ term: 4, match }))
      node.heartbeatDue()
    }
    return node
  }

  it("steps down after an election timeout, although a quorum answers its heartbeats", () => {
    const node = leader({ term: 4 }).withSlowDisk().heartbeatDue().proposes("a")
    expect(leadsFor(node, 80).role).toBe("Leader")
    expect(leadsFor(node, 20).role).toBe("Follower")
  })

  it("immediately sends TimeoutNow to a peer with all committed entries", () => {
    const node = leader({ term: 4 }).withSlowDisk().heartbeatDue().proposes("a")
    leadsFor(node, 80)
    expect(node.sent.filter(([, message]) => message._tag === "TimeoutNow")).toEqual([])
    leadsFor(node, 20)
    expect(node.sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("steps down without CheckQuorum, too", () => {
    const node = leader({ term: 4, config: { checkQuorum: false } })
      .withSlowDisk()
      .proposes("a")
    expect(leadsFor(node, 200).role).toBe("Follower")
  })

  it("keeps its role while the disk is slow but finishes writes", () => {
    const node = leader({ term: 4 }).withSlowDisk()
    for (let write = 0; write < 10; write++) {
      node.proposes("a").proposes("b")
      expect(leadsFor(node, 80).persists(1).role).toBe("Leader")
    }
  })

  it("keeps its role as long as no other voter has stored more, and transfers leadership a timeout after one has", () => {
    const node = leader({ term: 4, learners: 1 }).withSlowDisk().proposes("a")
    node.receives("n4", Build.accepted({ term: 4, match: 2 }))
    expect(leadsFor(node, 5000, 1).role).toBe("Leader")
    expect(leadsFor(node, 80).role).toBe("Leader")
    expect(leadsFor(node, 20).sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
  })

  it.each([
    { writes: [25, 25], limit: 100 },
    { writes: [1, 200], limit: 800 },
    { writes: [200, 1], limit: 800 },
    { writes: [200, 1, 1], limit: 100 },
    { writes: [60_000], limit: 2000 }
  ])("after writes of $writes ms, transfers leadership when one has taken $limit ms", ({ limit, writes }) => {
    const node = leader({ term: 4 })
      .withSlowDisk()
      .hasWrittenIn(...writes)
      .heartbeatDue()
      .proposes("a")
    expect(leadsFor(node, limit - 20).role).toBe("Leader")
    expect(leadsFor(node, 20).sent).toEqual([["n2", { _tag: "TimeoutNow", term: 4 }]])
  })

  it("does not count a pause of the process, but counts the time before it", () => {
    const node = leader({ term: 4 }).withSlowDisk().heartbeatDue().proposes("a")
    expect(leadsFor(node, 60).waits(20).pauses(1000).heartbeatDue().role).toBe("Leader")
    expect(leadsFor(node, 20).role).toBe("Follower")
  })

  it("does not count the time in which slow queries block its event loop, but still notices a disk that hangs", () => {
    const node = leader({ term: 4 }).withSlowDisk().heartbeatDue().proposes("a")
    const isBlocked = () =>
      node
        .waits(20)
        .pauses(50)
        .receives("n2", Build.accepted({ term: 4, match: 2 }))
        .heartbeatDue().role
    expect(Array.from({ length: 5 }, isBlocked)).toEqual(["Leader", "Leader", "Leader", "Leader", "Follower"])
  })

  it("keeps its role while there is nothing to write", () => {
    expect(leadsFor(leader({ term: 4 }).withSlowDisk(), 1000).role).toBe("Leader")
  })

  it("counts from the start of the unfinished write, not from the end of the last finished one", () => {
    const node = leadsFor(leader({ term: 4 }).withSlowDisk(), 1000).proposes("a")
    expect(leadsFor(node, 80).role).toBe("Leader")
  })

  it("does not step down if it is the only voter", () => {
    const node = leader({ term: 4, voters: 1, learners: 1 }).withSlowDisk().proposes("a")
    expect(node.waits(10_000).heartbeatDue().waits(10_000).heartbeatDue().role).toBe("Leader")
  })

  it("cannot request votes again before its disk finishes a write", () => {
    const node = leadsFor(leader({ term: 4 }).withSlowDisk().proposes("a"), 200).timesOut()
    node.receives("n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true }))
    expect([node.role, node.requestsTo("n2")]).toEqual(["Candidate", undefined])
    expect(node.persists().requestsTo("n2")).toMatchObject({ _tag: "RequestVote", term: 5 })
  })
})
