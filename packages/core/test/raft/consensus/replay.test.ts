/**
 * Tests that a node whose state machine is behind avoids leading, because it could not answer calls. Such a
 * node _replays_ its log: it has committed entries that it has not applied, for example after a restart.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`), and sets its applied
 * index. A log is written as the list of its entries' terms. The election timeout is 100 ms, and the
 * heartbeat interval 20 ms.
 */
import { describe, expect, it } from "vitest"
import * as Replay from "../../../src/internal/raft/consensus/Replay.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, index, leader, type Subject } from "../../support/consensus/Harness.ts"

const heartbeatMillis = 20

/** A node with four entries, all committed. */
const given = { term: 3, log: [1, 1, 2, 3], committed: 4 }

/** Makes the node's state machine lag: it has applied only the first entry. */
const replaying = (node: Subject): Subject => {
  node.appliedIndex = 1
  return node
}

/** The connection to n2, the node's leader, breaks. */
const losesLeader = (node: Subject) => node.happens({ _tag: "PeerLost", peer: Build.id("n2") })

describe("a follower that has not applied all committed entries", () => {
  it("starts no election when it loses its leader, although it would otherwise be the first to do so", () => {
    // For comparison, the same follower starts one at once if it has applied everything.
    expect(losesLeader(followerOf("n2", given)).role).toBe("PreCandidate")
    expect(losesLeader(replaying(followerOf("n2", given))).state.role).toMatchObject({
      _tag: "Follower",
      leader: null
    })
  })

  it("starts an election as soon as it has applied them", () => {
    const node = losesLeader(replaying(followerOf("n2", given)))
    node.appliedIndex = 4
    // It checks again every 2 ms, which is a tenth of the heartbeat interval.
    expect([node.timesOut().role, node.nowMillis]).toEqual(["PreCandidate", 2])
  })

  it("starts an election anyway two election timeouts after the leader's last message, because the others may need its log", () => {
    const node = replaying(followerOf("n2", given))
    for (let checks = 0; checks < 100 && node.role === "Follower"; checks++) node.timesOut()
    expect([node.role, node.nowMillis]).toEqual(["PreCandidate", 200])
  })

  it("grants a pre-vote while it holds back its own election", () => {
    const node = losesLeader(replaying(followerOf("n2", given)))
    node.receives("n3", Build.preVote({ term: 4, last: { index: 4, term: 3 } }))
    expect(node.sent).toMatchObject([["n3", { granted: true }]])
  })

  it("becomes the leader at its first timeout if it is the only voter", () => {
    expect(replaying(follower({ ...given, voters: 1 })).timesOut().role).toBe("Leader")
  })
})

describe("a leader", () => {
  /** The index of the no-op of `elected`. A voter that has applied it can serve calls as the leader. */
  const noOpIndex = 5
  const elected = () => leader({ term: 4, log: given.log })
  /** The peer acknowledges the whole log of `elected`, and says up to which index it has applied it. */
  const reportsApplied = (node: Subject, peer: string, applied: number) =>
    node.receives(peer, Build.accepted({ term: 4, match: noOpIndex, applied }))
  const nextHeartbeat = (node: Subject) => node.waits(heartbeatMillis).firesHeartbeatTimer()
  /** The peers to which the last event has begun a leadership transfer. */
  const transferTargets = (node: Subject) => node.actionsOf("TransferBegun").map(({ to }) => to)

  it("that still replays its log transfers leadership to the first voter that has applied its no-op", () => {
    const node = replaying(elected())
    reportsApplied(node, "n2", 2)
    reportsApplied(node, "n3", noOpIndex - 1)
    expect(transferTargets(nextHeartbeat(node))).toEqual([])

    reportsApplied(node, "n3", noOpIndex)
    expect(transferTargets(nextHeartbeat(node))).toEqual(["n3"])
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4 }]])

    // While that transfer runs, the leader attempts no second one, which would be refused.
    expect(nextHeartbeat(node).actionsOf("TransferRefused")).toEqual([])
  })

  // The leader is n1. If it is the preferred leader, it gets two election timeouts, because the leadership
  // would otherwise go back and forth. If not, it gives up at its first heartbeat.
  it.each([
    { preferredLeader: "n1", graceMillis: 200 },
    { preferredLeader: "n9", graceMillis: heartbeatMillis }
  ])(
    "that was elected by a transfer has $graceMillis ms to apply its log if the preferred leader is $preferredLeader",
    ({ graceMillis, preferredLeader }) => {
      // n3 transfers its leadership to n1, whose state machine then applies nothing.
      const node = followerOf("n3", { term: 3, preferredLeader })
      node.receives("n3", { _tag: "TimeoutNow", term: node.state.currentTerm })
      node.receives("n2", Build.voteReply({ term: 4, granted: true }))
      node.appliedIndex = 0

      // Before each heartbeat, n3 reports that it has applied the new leader's no-op, at index 1.
      const transferTimesMillis: Array<number> = []
      for (let heartbeat = 0; heartbeat < 10; heartbeat++) {
        node.receives("n3", Build.accepted({ term: 4, match: 1, applied: 1 }))
        nextHeartbeat(node)
        if (transferTargets(node).length > 0) transferTimesMillis.push(node.nowMillis)
      }
      expect(transferTimesMillis[0]).toBe(graceMillis)
    }
  )

  it("that has applied the first entry of its term keeps leading", () => {
    const node = reportsApplied(elected(), "n3", noOpIndex)
    expect(transferTargets(nextHeartbeat(node))).toEqual([])
  })

  it("that is asked to transfer leadership to anyone chooses the voter that has applied the most", () => {
    const node = elected()
    reportsApplied(node, "n2", 1)
    reportsApplied(node, "n3", 4)
    node.happens({ _tag: "TransferRequested", requestId: 1, to: null, kind: "Drain" })
    expect(transferTargets(node)).toEqual(["n3"])
  })
})

// `EngineStall` uses these two functions to decide on a transfer. The transfer itself is tested in
// engine/slow-engines.slow.test.ts.
describe("a leader whose state machine has fallen behind the others", () => {
  /**
   * The wall clocks of the leader and of n2 show one day after the timestamp of the last entry. That must not
   * make the clock of n2 look far ahead, which would rule it out as a successor.
   */
  const wallMillis = 86_400_000

  /** A leader whose peer n2 has applied entry 1, the no-op. */
  const leaderWithPeerAhead = () => {
    const node = leader({ term: 1 })
    node.takeAppendsTo("n2")
    return node.receives("n2", {
      ...Build.accepted({ term: 1, match: 1 }),
      appliedIndex: index(1),
      wallMillis
    })
  }

  it("finds a successor only among the voters that have applied the required index", () => {
    const { nowMillis, state } = leaderWithPeerAhead()
    const successorThatHasApplied = (requiredIndex: number) =>
      Replay.findSuccessor(state, requiredIndex, { nowMillis, wallMillis, jitter: 0 })
    expect(successorThatHasApplied(1)).toBe("n2")
    expect(successorThatHasApplied(2)).toBeUndefined()
  })

  it("finds no successor if it is the only voter", () => {
    const { nowMillis, state } = follower({ term: 1, voters: 1 }).timesOut()
    const successor = Replay.findSuccessor(state, 0, { nowMillis, wallMillis: 0, jitter: 0 })
    expect([state.role._tag, successor]).toEqual(["Leader", undefined])
  })

  it("counts as stalled after four election timeouts, and each recent transfer doubles that time", () => {
    const { nowMillis, state } = leaderWithPeerAhead()
    expect(Replay.stallLimitMillis(state, 0, nowMillis)).toBe(400)
    expect(Replay.stallLimitMillis(state, 2, nowMillis)).toBe(1600)
  })
})
