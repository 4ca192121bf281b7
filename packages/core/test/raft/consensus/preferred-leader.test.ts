/** The preferred leader (thesis, section 3.10) and the order of successors. An election timeout is 100 ms. */
import { describe, expect, it } from "vitest"
import * as Replay from "../../../src/internal/raft/consensus/Replay.ts"
import type { TimeoutNow } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { candidate, followerOf, leader, preCandidate, term } from "../../support/consensus/Harness.ts"

const preferring = (given: Partial<Given> = {}) => leader({ term: 4, preferredLeader: "n3", ...given })

const acknowledges = (
  node: Subject,
  peer: string,
  match: number = node.state.log.lastIndex,
  applied = match
) => node.receives(peer, Build.accepted({ term: node.state.currentTerm, match, applied }))

/** Heartbeats for `millis`, which n2 answers, and n3 as told. Returns when transfers began. */
const run = (node: Subject, millis: number, n3: () => unknown = () => acknowledges(node, "n3")) => {
  const begun: Array<number> = []
  for (let passed = 0; passed < millis; passed += 20) {
    acknowledges(node, "n2")
    n3()
    if (node.waits(20).heartbeatDue().actionsOf("TransferBegun").length > 0) begun.push(passed + 20)
  }
  return begun
}
const silent = () => undefined
const loses = (node: Subject, peer: string) => node.happens({ _tag: "PeerLost", peer: Build.id(peer) })

const successorOf = (node: Subject) =>
  node
    .happens({ _tag: "TransferRequested", requestId: 1, to: null, kind: "Drain" })
    .actionsOf("TransferBegun")[0]?.to

describe("a leader transfers leadership back to the preferred leader", () => {
  it("after that has kept up for five election timeouts", () => {
    const node = preferring()
    expect(run(node, 500)).toEqual([500])
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4, preferredLeaders: ["n3"] }]])
  })

  it("also if that is always a few entries behind", () => {
    const node = preferring().proposes("a", "b", "c")
    expect(
      run(node, 600, () => acknowledges(node.proposes("d"), "n3", node.state.log.lastIndex - 3))
    ).toEqual([expect.any(Number)])
  })

  it("not while that answers but stays behind", () => {
    const node = preferring().proposes("a")
    expect(run(node, 2000, () => acknowledges(node, "n3", 1))).toEqual([])
    expect(run(node, 600)).toEqual([520])
  })

  it("not while that has the whole log but has not applied it", () => {
    const node = preferring().proposes("a")
    expect(run(node, 2000, () => acknowledges(node, "n3", 2, 1))).toEqual([])
    expect(run(node, 600)).toEqual([520])
  })

  it("not while that replays its log after a restart", () => {
    const node = preferring().proposes("a")
    run(node, 400)
    expect(run(loses(node, "n3"), 2000, () => acknowledges(node, "n3", 2, 0))).toEqual([])
  })

  it("also if that reports each entry as applied a heartbeat late, with two heartbeats per election timeout", () => {
    const node = preferring({ config: { heartbeatIntervalMillis: 50 } })
    for (let beat = 0; beat < 10; beat++) {
      const { commitIndex } = node.state
      acknowledges(node, "n3", node.state.log.lastIndex, Math.max(0, commitIndex - 1))
      acknowledges(node.proposes("a"), "n2").waits(50).heartbeatDue()
    }
    expect(node.state.transfersBack.attempts).toBe(1)
  })

  it("not while that has the whole log but is silent", () => {
    const node = preferring()
    expect([...run(node, 100), ...run(node, 2000, silent)]).toEqual([])
  })

  it("and waits from the beginning after a broken connection", () => {
    const node = preferring()
    run(node, 400)
    expect(run(loses(node, "n3"), 500)).toEqual([500])
  })

  it.each([
    ["a learner", { voters: 2, learners: 1 }],
    ["not a member", { preferredLeader: "n9" }],
    ["the leader itself", { preferredLeader: "n1" }]
  ])("not if that is %s", (_, given) => {
    const node = preferring(given)
    expect([run(node, 1000), node.state.transfersBack.attempts]).toEqual([[], 0])
  })

  it("not during a membership change", () => {
    const node = preferring({ learners: 1 })
    run(node, 480)
    acknowledges(node, "n3").changes({ _tag: "Remove", nodeId: Build.id("n4") })
    expect(node.waits(20).heartbeatDue().actionsOf("TransferBegun")).toEqual([])
    expect(run(node, 40)).toHaveLength(1)
  })

  it("and doubles the wait after each attempt, up to a limit", () => {
    const begun = run(preferring(), 96_000)
    const waits = begun.map((millis, at) => millis - (begun[at - 1] ?? 0))
    expect(waits).toEqual([500, 1000, 2000, 4000, 8000, 16_000, 32_000, 32_000])
  })

  it("and forgets attempts of long ago", () => {
    const node = preferring()
    run(node, 4000)
    run(node, 120_000, silent)
    expect(run(node, 600)).toHaveLength(1)
  })

  it("at once if it is asked for a transfer to any node", () => {
    const node = acknowledges(preferring(), "n3").proposes("a")
    expect(successorOf(acknowledges(node, "n2"))).toBe("n3")
  })

  it("but then chooses another node if the preferred one stays behind", () => {
    const node = preferring().proposes("a")
    run(node, 200, () => acknowledges(node, "n3", 1))
    expect(successorOf(node)).toBe("n2")
  })

  it("or if that has not applied its log, unless no other node answers", () => {
    const replaying = () => {
      const node = preferring().proposes("a")
      run(node, 200, () => acknowledges(node, "n3", 2, 0))
      return node
    }
    expect([successorOf(replaying()), successorOf(loses(replaying(), "n2"))]).toEqual(["n2", "n3"])
  })
})

describe("a leader that was elected by a transfer", () => {
  const appointed = () =>
    followerOf("n3", { term: 3, preferredLeader: "n3" })
      .receives("n3", { _tag: "TimeoutNow", term: term(3) })
      .receives("n2", Build.voteReply({ term: 4, granted: true }))

  it("keeps its leadership while the preferred leader stays up", () => {
    const node = appointed()
    expect([run(node, 5000), node.role]).toEqual([[], "Leader"])
  })

  it("keeps its leadership after a pause of its own process", () => {
    const node = appointed()
    run(node, 200)
    node.pauses(120)
    expect(run(node, 1000)).toEqual([])
  })

  it("transfers leadership back after the preferred leader has restarted", () => {
    expect(run(loses(appointed(), "n3"), 500)).toEqual([500])
  })

  it("transfers leadership back after the preferred leader was silent", () => {
    const node = appointed()
    run(node, 100, silent)
    expect(run(node, 600)).toHaveLength(1)
  })
})

describe("with a list of preferred leaders", () => {
  const list = ["n5", "n4", "n1", "n3"]
  const peers = ["n2", "n3", "n4", "n5"]
  const listing = () => leader({ term: 4, voters: 5, preferredLeader: list })
  const appointedBy = (from: string, fields: Partial<TimeoutNow>) =>
    followerOf(from, { term: 3, voters: 5, preferredLeader: list })
      .receives(from, { _tag: "TimeoutNow", term: term(3), ...fields })
      .receives("n2", Build.voteReply({ term: 4, granted: true }))
      .receives("n3", Build.voteReply({ term: 4, granted: true }))

  /** Heartbeats for `millis`, which all peers answer but the `absent`. Returns the targets of transfers. */
  const targets = (node: Subject, millis: number, ...absent: ReadonlyArray<string>) =>
    Array.from({ length: millis / 20 }).flatMap(() => {
      for (const peer of peers) if (!absent.includes(peer)) acknowledges(node, peer)
      expect(node.role).toBe("Leader")
      return node
        .waits(20)
        .heartbeatDue()
        .actionsOf("TransferBegun")
        .map(({ to }) => to)
    })

  it("the best voter that keeps up takes over, unless it comes after the leader", () => {
    expect(targets(listing(), 500)).toEqual(["n5"])
    expect(targets(listing(), 500, "n5")).toEqual(["n4"])
    expect(targets(listing(), 2000, "n5", "n4")).toEqual([])
  })

  it("the restart of one voter does not delay another", () => {
    const node = listing()
    targets(node, 400)
    expect(targets(loses(node, "n4"), 100)).toEqual(["n5"])
  })

  it("the second best does not take over while the best is about to", () => {
    const node = listing()
    expect([...targets(node, 300, "n5"), ...targets(node, 600)]).toEqual(["n5"])
  })

  it("a voter whose last round was late is no successor", () => {
    const node = listing()
    targets(node, 200, "n5")
    targets(node, 20)
    expect(successorOf(node)).toBe("n4")
  })

  it("a voter that has lacked committed entries for two heartbeats is no successor", () => {
    const node = listing()
    targets(node, 100)
    targets(node.proposes("a"), 60, "n5")
    expect(successorOf(node)).toBe("n4")
  })

  it.each([0, 30])(
    "a new leader passes over a voter that is replaying, also after a pause of %i ms",
    (millis) => {
      const node = candidate({ term: 4, voters: 5, preferredLeader: list, log: [3, 3] })
      node.appliedIndex = 2
      for (const peer of ["n2", "n3"]) node.receives(peer, Build.voteReply({ term: 4, granted: true }))
      node.pauses(millis)
      for (const peer of peers) acknowledges(node, peer, 3, peer === "n5" ? 0 : 2)
      expect(successorOf(node)).toBe("n4")
    }
  )

  it("a listed voter goes before an unlisted one that has applied more", () => {
    const node = listing()
    targets(node, 200, "n5", "n4")
    expect(successorOf(acknowledges(node.proposes("a"), "n2"))).toBe("n3")
  })

  it("a leader that removes itself nominates the best voter with the longest log", () => {
    const node = listing()
    targets(node, 100)
    node.changes({ _tag: "Remove", nodeId: Build.id("n1") })
    acknowledges(acknowledges(acknowledges(node, "n4", 2, 1), "n2"), "n3")
    expect(node.sent).toContainEqual(["n4", { _tag: "TimeoutNow", term: 4, preferredLeaders: list }])
  })

  it("a slow leader chooses the best voter that has applied enough", () => {
    const node = listing()
    targets(node, 100)
    acknowledges(acknowledges(node.proposes("a", "b"), "n2"), "n4", 3, 2)
    const readings = { nowMillis: node.nowMillis, wallMillis: 0, jitter: 0 }
    expect([1, 2, 3].map((index) => Replay.findSuccessor(node.state, index, readings))).toEqual([
      "n5",
      "n4",
      "n2"
    ])
  })

  it("the target of an automatic transfer passes the leadership on", () => {
    expect(targets(appointedBy("n3", { preferredLeaders: [...list] }), 500)).toEqual(["n5"])
  })

  it("an operator's transfer stands until the best voter restarts, whoever else does", () => {
    const node = appointedBy("n3", { isManual: true })
    for (const peer of ["n2", "n3", "n4"]) expect(targets(loses(node, peer), 1000)).toEqual([])
    expect(targets(loses(node, "n5"), 1000, "n5")).toEqual([])
    expect(targets(node, 600)).toEqual(["n5"])
  })

  it("an override that has ended stays ended if the best voter fails again", () => {
    const node = appointedBy("n3", { isManual: true })
    targets(loses(node, "n5"), 100)
    expect(targets(node, 500, "n5")).toEqual(["n4"])
  })

  it("an override ends if the second best has just recovered when the best one fails", () => {
    const node = appointedBy("n3", { isManual: true })
    targets(loses(node, "n4"), 100)
    expect(targets(node, 500, "n5")).toEqual(["n4"])
  })

  it("a transfer that is due waits for the target's next reply", () => {
    const node = listing()
    expect([targets(node, 480), targets(node, 40, "n5"), targets(node, 20)]).toEqual([[], [], ["n5"]])
  })

  it("an operator's transfer stands while the best voter is down", () => {
    expect(targets(appointedBy("n4", { isManual: true }), 2000, "n5")).toEqual([])
  })

  describe.each([
    ["is draining", {}],
    ["has a different list", { preferredLeaders: ["n1"] }]
  ])("the successor of a leader that %s stays until that node", (_, fields) => {
    it.each<[string, (node: Subject) => ReadonlyArray<string>]>([
      ["restarts", (node) => targets(loses(node, "n2"), 200)],
      ["falls silent", (node) => targets(node, 200, "n2")],
      ["is removed", (node) => targets(node.changes({ _tag: "Remove", nodeId: Build.id("n2") }), 200)]
    ])("%s", (_event, leave) => {
      const node = appointedBy("n2", fields)
      expect([targets(node, 2000), leave(node)]).toEqual([[], ["n5"]])
    })
  })

  it("a drain also ends if the previous leader disconnects during the election", () => {
    const node = followerOf("n3", { term: 3, preferredLeader: "n3" }).receives("n3", {
      _tag: "TimeoutNow",
      term: term(3)
    })
    loses(node, "n3").receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(run(node, 500)).toEqual([500])
  })

  it("followers time out in its order, and unlisted ones last", () => {
    const deadlines = [
      ["n1", "n5"],
      ["n5", "n1"],
      ["n5", "n9", "n4"]
    ].map(
      (preferredLeader) => followerOf("n3", { term: 4, voters: 5, preferredLeader }).electionDeadlineMillis
    )
    expect(deadlines).toEqual([100, 120, 140])
  })
})

describe("the order of successors", () => {
  const groups = Array.from({ length: 100 }, (_, at) => `g${at}`)
  const timesOutFirst = (given: Partial<Given>) =>
    followerOf("n3", { term: 4, ...given }).electionDeadlineMillis === 100

  it("begins with the preferred leader", () => {
    expect(groups.filter((groupId) => !timesOutFirst({ groupId, preferredLeader: "n1" }))).toEqual([])
    expect(groups.filter((groupId) => timesOutFirst({ groupId, preferredLeader: "n2" }))).toEqual([])
  })

  it("gives each of two followers about half of the groups", () => {
    const { length } = groups.filter((groupId) => timesOutFirst({ groupId }))
    expect(Math.abs(length - 50)).toBeLessThan(15)
  })

  it("spreads the targets of transfers", () => {
    const targets = groups.map((groupId) =>
      successorOf(acknowledges(acknowledges(leader({ term: 4, groupId }), "n2"), "n3"))
    )
    expect(Math.abs(targets.filter((to) => to === "n2").length - 50)).toBeLessThan(15)
  })

  it("decides between two pre-candidates", () => {
    const answer = (preferredLeader: string) =>
      preCandidate({ term: 4, preferredLeader }).receives("n2", Build.preVote({ term: 5, last: Build.start }))
        .sent[0]?.[1]
    expect([answer("n1"), answer("n2")]).toMatchObject([{ granted: false }, { granted: true }])
  })
})
