/**
 * A node that still replays its log avoids leading. An election timeout is 100 ms, and a heartbeat interval
 * 20 ms.
 */
import { describe, expect, it } from "vitest"
import * as Replay from "../../../src/internal/raft/consensus/Replay.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, index, leader, type Subject } from "../../support/consensus/Harness.ts"

const given = { term: 3, log: [1, 1, 2, 3], committed: 4 }

const replaying = (node: Subject) => Object.assign(node, { appliedIndex: 1 })

const losesLeader = (node: Subject) => node.happens({ _tag: "PeerLost", peer: Build.id("n2") })

describe("a follower that has not applied all committed entries", () => {
  it("starts no election when it loses its leader, although it is the first in the order", () => {
    expect(losesLeader(followerOf("n2", given)).role).toBe("PreCandidate")
    expect(losesLeader(replaying(followerOf("n2", given))).state.role).toMatchObject({
      _tag: "Follower",
      leader: null
    })
  })

  it("starts one as soon as it has applied them", () => {
    const node = losesLeader(replaying(followerOf("n2", given)))
    node.appliedIndex = 4
    expect([node.timesOut().role, node.nowMillis]).toEqual(["PreCandidate", 2])
  })

  it("starts one two election timeouts after the leader's last message, because the others may need its log", () => {
    const node = replaying(followerOf("n2", given))
    for (let checks = 0; checks < 100 && node.role === "Follower"; checks++) node.timesOut()
    expect([node.role, node.nowMillis]).toEqual(["PreCandidate", 200])
  })

  it("grants a pre-vote meanwhile", () => {
    const node = losesLeader(replaying(followerOf("n2", given)))
    node.receives("n3", Build.preVote({ term: 4, last: { index: 4, term: 3 } }))
    expect(node.sent).toMatchObject([["n3", { granted: true }]])
  })

  it("does not wait if it is the only voter", () => {
    expect(replaying(follower({ ...given, voters: 1 })).timesOut().role).toBe("Leader")
  })
})

describe("a leader", () => {
  /** Its first entry has index 5. */
  const elected = () => leader({ term: 4, log: given.log })
  const reports = (node: Subject, peer: string, applied: number) =>
    node.receives(peer, Build.accepted({ term: 4, match: 5, applied }))
  const targets = (node: Subject) => node.actionsOf("TransferBegun").map(({ to }) => to)

  it("that still replays its log transfers leadership to the first voter that can serve", () => {
    const node = reports(reports(replaying(elected()), "n2", 2), "n3", 4)
    expect(targets(node.waits(20).heartbeatDue())).toEqual([])
    expect(targets(reports(node, "n3", 5).waits(20).heartbeatDue())).toEqual(["n3"])
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4 }]])
    expect(node.waits(20).heartbeatDue().actionsOf("TransferRefused")).toEqual([])
  })

  it.each([
    ["n1", 200],
    ["n9", 20]
  ])(
    "that a transfer has elected while %s is preferred has %i ms to apply its log",
    (preferredLeader, graceMillis) => {
      const node = followerOf("n3", { term: 3, preferredLeader })
      node.receives("n3", { _tag: "TimeoutNow", term: node.state.currentTerm })
      node.receives("n2", Build.voteReply({ term: 4, granted: true })).appliedIndex = index(0)
      const begun = Array.from({ length: 10 }, () =>
        targets(
          node
            .receives("n3", Build.accepted({ term: 4, match: 1, applied: 1 }))
            .waits(20)
            .heartbeatDue()
        )
      )
      expect(20 * (begun.findIndex(({ length }) => length > 0) + 1)).toBe(graceMillis)
    }
  )

  it("that has applied the first entry of its term keeps leading", () => {
    expect(targets(reports(elected(), "n3", 5).waits(20).heartbeatDue())).toEqual([])
  })

  it("that is asked to transfer passes over a voter that has the whole log but still replays it", () => {
    const node = reports(reports(elected(), "n2", 1), "n3", 4)
    expect(
      targets(node.happens({ _tag: "TransferRequested", requestId: 1, to: null, kind: "Drain" }))
    ).toEqual(["n3"])
  })
})

it("a leader whose state machine is stalled transfers leadership to a voter that has applied more, and waits longer each time", () => {
  const node = leader({ term: 1 })
  node.replicatesTo("n2")
  // The last entry is a day old, which must not make n2's clock look far ahead.
  const wallMillis = 86_400_000
  node.receives("n2", { ...Build.accepted({ term: 1, match: 1 }), appliedIndex: index(1), wallMillis })
  const { nowMillis, state } = node
  const successor = (applied: number) =>
    Replay.findSuccessor(state, applied, { nowMillis, wallMillis, jitter: 0 })
  const isStalled = (millis: number, transfers = 0) => Replay.isStalled(state, millis, transfers, nowMillis)
  expect([successor(1), successor(2)]).toEqual(["n2", undefined])
  expect([isStalled(399), isStalled(400), isStalled(1599, 2), isStalled(1600, 2)]).toEqual([
    false,
    true,
    false,
    true
  ])
})

it("a leader whose state machine is stalled keeps leading if no voter can succeed it", () => {
  const { nowMillis, state } = follower({ term: 1, voters: 1 }).timesOut()
  const successor = Replay.findSuccessor(state, 0, { nowMillis, wallMillis: 0, jitter: 0 })
  expect([state.role._tag, successor]).toEqual(["Leader", undefined])
})
