/**
 * Tests how the leadership moves to the nodes that the operator prefers (thesis, section 3.10;
 * `raft/consensus/PreferredLeader`), and the order in which voters succeed a leader (`Succession`).
 *
 * - The _preferred leaders_ are a list of nodes, best first. A leader transfers its leadership to a better
 *   one once that has kept up for five election timeouts.
 * - A voter _keeps up_ while it completes its _rounds_ on time. A round begins at a heartbeat. Within an
 *   election timeout, the voter must acknowledge the entries that the leader had then, and must have applied
 *   those that the leader had applied a round earlier.
 * - A _drain_ is the transfer of a leader that is about to stop. It names no target, so the leader chooses a
 *   _successor_.
 * - An _override_ suspends the transfers to preferred leaders. A leader has one if it was elected by a drain
 *   or by an operator's transfer, which should not be undone at once.
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. An election timeout is 100 ms. A restart of a peer appears as a broken connection.
 */
import { describe, expect, it } from "vitest"
import * as Replay from "../../../src/internal/raft/consensus/Replay.ts"
import type { TimeoutNow } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Given, Subject } from "../../support/consensus/Harness.ts"
import { candidate, followerOf, leader, preCandidate, term } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

/** How long a preferred leader must have kept up before the first transfer to it. */
const firstWaitMillis = 5 * electionTimeoutMillis

/** Enough for one transfer, even if the wait begins a few heartbeats late, and too short for a second. */
const oneTransferMillis = firstWaitMillis + electionTimeoutMillis

/** How long a test watches to show that no transfer begins. */
const severalWaitsMillis = 4 * firstWaitMillis

/** The leader of term 4 among three voters, of which n3 is preferred. Its no-op has index 1. */
const leaderPreferringN3 = (given: Partial<Given> = {}) =>
  leader({ term: 4, preferredLeader: "n3", ...given })

/** `peer` reports how much of the leader's log it has, and has applied. By default, that is all of it. */
const acknowledge = (
  node: Subject,
  peer: string,
  {
    match = node.state.log.lastIndex,
    applied = match
  }: { readonly match?: number; readonly applied?: number } = {}
) => node.receives(peer, Build.accepted({ term: node.state.currentTerm, match, applied }))

/**
 * Runs the heartbeats of a leader of three voters for `millis`. Before each one, n2 acknowledges the whole
 * log, and so does n3, unless `answerAsN3` does something else.
 *
 * Returns the times, counted from this call, at which transfers began. The target never starts its election,
 * so the node remains the leader.
 */
const transferTimes = (
  node: Subject,
  millis: number,
  answerAsN3: () => unknown = () => acknowledge(node, "n3")
): ReadonlyArray<number> => {
  const times: Array<number> = []
  for (let beatMillis = heartbeatMillis; beatMillis <= millis; beatMillis += heartbeatMillis) {
    acknowledge(node, "n2")
    answerAsN3()
    node.waits(heartbeatMillis).firesHeartbeatTimer()
    if (node.actionsOf("TransferBegun").length > 0) times.push(beatMillis)
  }
  return times
}

/** Like {@link transferTimes}, for a phase of a test that only lets the time pass. */
const runHeartbeats = (...args: Parameters<typeof transferTimes>): void => {
  transferTimes(...args)
}

/** An `answerAsN3` for a peer that does not answer. */
const staySilent = () => undefined

const disconnect = (node: Subject, peer: string) => node.happens({ _tag: "PeerLost", peer: Build.id(peer) })

/** Drains the leader, and returns the successor that it chooses. */
const successorOnDrain = (node: Subject) =>
  node
    .happens({ _tag: "TransferRequested", requestId: 1, to: null, kind: "Drain" })
    .actionsOf("TransferBegun")[0]?.to

describe("a leader transfers its leadership to the preferred leader", () => {
  it("when that voter has kept up for five election timeouts", () => {
    const node = leaderPreferringN3()
    expect(transferTimes(node, firstWaitMillis)).toEqual([firstWaitMillis])
    expect(node.sent).toEqual([["n3", { _tag: "TimeoutNow", term: 4, preferredLeaders: ["n3"] }]])
  })

  it("even if that voter is always three entries behind a growing log", () => {
    const node = leaderPreferringN3().proposes("a", "b", "c")
    const stayThreeEntriesBehind = () => {
      node.proposes("d")
      acknowledge(node, "n3", { match: node.state.log.lastIndex - 3 })
    }
    expect(transferTimes(node, oneTransferMillis, stayThreeEntriesBehind)).toEqual([expect.any(Number)])
  })

  it("even if that voter applies each entry a heartbeat late, with only two heartbeats per election timeout", () => {
    const heartbeatIntervalMillis = electionTimeoutMillis / 2
    const node = leaderPreferringN3({ config: { heartbeatIntervalMillis } })
    for (let beat = 0; beat < firstWaitMillis / heartbeatIntervalMillis; beat++) {
      acknowledge(node, "n3", { applied: Math.max(0, node.state.commitIndex - 1) })
      node.proposes("a")
      acknowledge(node, "n2")
      node.waits(heartbeatIntervalMillis).firesHeartbeatTimer()
    }
    expect(node.state.transfersBack.attempts).toBe(1)
  })

  it("only after a new wait if the connection to that voter has broken", () => {
    const node = leaderPreferringN3()
    runHeartbeats(node, firstWaitMillis - electionTimeoutMillis)
    disconnect(node, "n3")
    expect(transferTimes(node, firstWaitMillis)).toEqual([firstWaitMillis])
  })

  it("after twice as long a wait for each failed attempt, up to 64 times the first wait", () => {
    const expectedWaits = [1, 2, 4, 8, 16, 32, 64, 64].map((factor) => factor * firstWaitMillis)
    // The factors add up to 191.
    const times = transferTimes(leaderPreferringN3(), 192 * firstWaitMillis)
    const waits = times.map((millis, attempt) => millis - (times[attempt - 1] ?? 0))
    expect(waits).toEqual(expectedWaits)
  })

  it("after the first, short wait again if the last attempt was 1,200 election timeouts ago", () => {
    const node = leaderPreferringN3()
    // Attempts fail after 1, 2 and 4 times the first wait, so the next wait would be 8 times as long.
    expect(transferTimes(node, 8 * firstWaitMillis)).toHaveLength(3)
    runHeartbeats(node, 1200 * electionTimeoutMillis, staySilent)
    expect(transferTimes(node, oneTransferMillis)).toHaveLength(1)
  })
})

describe("a leader does not transfer its leadership to the preferred leader", () => {
  /**
   * A voter that has fallen behind needs one heartbeat to finish its late round, and then the wait begins.
   */
  const waitAfterLagMillis = heartbeatMillis + firstWaitMillis

  it("while that voter answers but stays behind", () => {
    const node = leaderPreferringN3().proposes("a")
    expect(transferTimes(node, severalWaitsMillis, () => acknowledge(node, "n3", { match: 1 }))).toEqual([])
    expect(transferTimes(node, oneTransferMillis)).toEqual([waitAfterLagMillis])
  })

  it("while that voter has the whole log but has not applied it", () => {
    const node = leaderPreferringN3().proposes("a")
    expect(
      transferTimes(node, severalWaitsMillis, () => acknowledge(node, "n3", { match: 2, applied: 1 }))
    ).toEqual([])
    expect(transferTimes(node, oneTransferMillis)).toEqual([waitAfterLagMillis])
  })

  it("while that voter replays its log after a restart", () => {
    const node = leaderPreferringN3().proposes("a")
    runHeartbeats(node, firstWaitMillis - electionTimeoutMillis)
    disconnect(node, "n3")
    expect(
      transferTimes(node, severalWaitsMillis, () => acknowledge(node, "n3", { match: 2, applied: 0 }))
    ).toEqual([])
  })

  it("while that voter has the whole log but is silent", () => {
    const node = leaderPreferringN3()
    expect(transferTimes(node, electionTimeoutMillis)).toEqual([])
    expect(transferTimes(node, severalWaitsMillis, staySilent)).toEqual([])
  })

  it.each([
    ["a learner", { voters: 2, learners: 1 }],
    ["not a member", { preferredLeader: "n9" }],
    ["the leader itself", { preferredLeader: "n1" }]
  ])("if that node is %s", (_, given) => {
    const node = leaderPreferringN3(given)
    expect(transferTimes(node, 2 * firstWaitMillis)).toEqual([])
    expect(node.state.transfersBack.attempts).toBe(0)
  })

  it("while a membership change is uncommitted", () => {
    // The change begins just before the heartbeat at which the transfer is due.
    const node = leaderPreferringN3({ learners: 1 })
    runHeartbeats(node, firstWaitMillis - heartbeatMillis)
    acknowledge(node, "n3").changes({ _tag: "Remove", nodeId: Build.id("n4") })
    expect(node.waits(heartbeatMillis).firesHeartbeatTimer().actionsOf("TransferBegun")).toEqual([])

    // The next acknowledgements commit the change.
    expect(transferTimes(node, 2 * heartbeatMillis)).toHaveLength(1)
  })
})

describe("a leader that is drained", () => {
  it("chooses the preferred leader without a wait, although another voter has a longer log", () => {
    const node = acknowledge(leaderPreferringN3(), "n3").proposes("a")
    acknowledge(node, "n2")
    expect(successorOnDrain(node)).toBe("n3")
  })

  it("chooses another voter if the preferred leader stays behind", () => {
    const node = leaderPreferringN3().proposes("a")
    runHeartbeats(node, 2 * electionTimeoutMillis, () => acknowledge(node, "n3", { match: 1 }))
    expect(successorOnDrain(node)).toBe("n2")
  })

  /** A leader whose preferred leader has had the whole log for a while, but has applied none of it. */
  const leaderWithReplayingN3 = () => {
    const node = leaderPreferringN3().proposes("a")
    runHeartbeats(node, 2 * electionTimeoutMillis, () => acknowledge(node, "n3", { match: 2, applied: 0 }))
    return node
  }

  it("chooses another voter if the preferred leader has not applied its log", () => {
    expect(successorOnDrain(leaderWithReplayingN3())).toBe("n2")
  })

  it("chooses a preferred leader that has not applied its log if no other voter is connected", () => {
    const node = disconnect(leaderWithReplayingN3(), "n2")
    expect(successorOnDrain(node)).toBe("n3")
  })
})

describe("a leader that was elected by a drain of the preferred leader", () => {
  /** A `TimeoutNow` without further fields is that of a drain. */
  const candidateAfterDrain = () =>
    followerOf("n3", { term: 3, preferredLeader: "n3" }).receives("n3", { _tag: "TimeoutNow", term: term(3) })
  const grantedVote = Build.voteReply({ term: 4, granted: true })
  const leaderAfterDrain = () => candidateAfterDrain().receives("n2", grantedVote)

  it("keeps its leadership while the preferred leader stays up", () => {
    const node = leaderAfterDrain()
    expect(transferTimes(node, 10 * firstWaitMillis)).toEqual([])
    expect(node.role).toBe("Leader")
  })

  it("keeps its leadership after a pause of its own process", () => {
    const node = leaderAfterDrain()
    runHeartbeats(node, 2 * electionTimeoutMillis)
    // If this pause counted, the preferred leader's round would be late, as if that node had failed.
    node.pauses(electionTimeoutMillis + heartbeatMillis)
    expect(transferTimes(node, 2 * firstWaitMillis)).toEqual([])
  })

  it("transfers its leadership back after the preferred leader has restarted", () => {
    const node = disconnect(leaderAfterDrain(), "n3")
    expect(transferTimes(node, firstWaitMillis)).toEqual([firstWaitMillis])
  })

  it("transfers its leadership back if the preferred leader has disconnected during the election", () => {
    const node = disconnect(candidateAfterDrain(), "n3").receives("n2", grantedVote)
    expect(transferTimes(node, firstWaitMillis)).toEqual([firstWaitMillis])
  })

  it("transfers its leadership back after the preferred leader was silent for an election timeout", () => {
    const node = leaderAfterDrain()
    runHeartbeats(node, electionTimeoutMillis, staySilent)
    expect(transferTimes(node, oneTransferMillis)).toHaveLength(1)
  })
})

describe("with five voters and the preferred leaders n5, n4, n1 and n3", () => {
  // n5 and n4 are better than the node under test, n3 is worse, and n2 is not listed.
  const preferredLeaders = ["n5", "n4", "n1", "n3"]
  const peers = ["n2", "n3", "n4", "n5"]

  const leaderOfFive = () => leader({ term: 4, voters: 5, preferredLeader: preferredLeaders })

  /** A leader that was elected by a transfer from `predecessor`. `fields` say which kind of transfer. */
  const leaderAfterTransfer = (predecessor: string, fields: Partial<TimeoutNow>) =>
    followerOf(predecessor, { term: 3, voters: 5, preferredLeader: preferredLeaders })
      .receives(predecessor, { _tag: "TimeoutNow", term: term(3), ...fields })
      .receives("n2", Build.voteReply({ term: 4, granted: true }))
      .receives("n3", Build.voteReply({ term: 4, granted: true }))

  /**
   * Runs heartbeats for `millis`. Before each one, all peers that are not `silent` acknowledge the whole log.
   * Returns the targets of the transfers that began. Fails if the node loses its leadership, because an empty
   * result would then prove nothing.
   */
  const transferTargets = (
    node: Subject,
    millis: number,
    { silent = [] }: { readonly silent?: ReadonlyArray<string> } = {}
  ): ReadonlyArray<string> => {
    const targets: Array<string> = []
    for (let passedMillis = 0; passedMillis < millis; passedMillis += heartbeatMillis) {
      for (const peer of peers) if (!silent.includes(peer)) acknowledge(node, peer)
      expect(node.role).toBe("Leader")
      node.waits(heartbeatMillis).firesHeartbeatTimer()
      for (const { to } of node.actionsOf("TransferBegun")) targets.push(to)
    }
    return targets
  }

  /** Like {@link transferTargets}, for a phase of a test that only lets the time pass. */
  const runHeartbeatsOfFive = (...args: Parameters<typeof transferTargets>): void => {
    transferTargets(...args)
  }

  describe("a leader transfers its leadership", () => {
    it("to the best voter that keeps up, unless that is worse than the leader", () => {
      expect(transferTargets(leaderOfFive(), firstWaitMillis)).toEqual(["n5"])
      expect(transferTargets(leaderOfFive(), firstWaitMillis, { silent: ["n5"] })).toEqual(["n4"])
      expect(transferTargets(leaderOfFive(), severalWaitsMillis, { silent: ["n5", "n4"] })).toEqual([])
    })

    it("to the best voter without delay if the second best restarts", () => {
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, firstWaitMillis - electionTimeoutMillis)
      disconnect(node, "n4")
      expect(transferTargets(node, electionTimeoutMillis)).toEqual(["n5"])
    })

    it("only to the best voter if that comes back before the transfer to the second best is due", () => {
      const node = leaderOfFive()
      expect(transferTargets(node, 3 * electionTimeoutMillis, { silent: ["n5"] })).toEqual([])
      expect(transferTargets(node, oneTransferMillis)).toEqual(["n5"])
    })

    it("only after the target's next reply, if the target is silent when the transfer becomes due", () => {
      const node = leaderOfFive()
      expect(transferTargets(node, firstWaitMillis - heartbeatMillis)).toEqual([])
      expect(transferTargets(node, 2 * heartbeatMillis, { silent: ["n5"] })).toEqual([])
      expect(transferTargets(node, heartbeatMillis)).toEqual(["n5"])
    })

    it("to a better voter even if it was itself elected by an automatic transfer", () => {
      // The `TimeoutNow` of an automatic transfer has the sender's list of preferred leaders.
      const node = leaderAfterTransfer("n3", { preferredLeaders: [...preferredLeaders] })
      expect(transferTargets(node, firstWaitMillis)).toEqual(["n5"])
    })
  })

  describe("in the choice of a successor", () => {
    it("a leader passes over a voter whose last round was late", () => {
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, 2 * electionTimeoutMillis, { silent: ["n5"] })
      // n5 completes that round now, but has not completed one on time yet.
      runHeartbeatsOfFive(node, heartbeatMillis)
      expect(successorOnDrain(node)).toBe("n4")
    })

    it("a leader passes over a voter that has lacked committed entries for more than two heartbeats", () => {
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, electionTimeoutMillis)
      node.proposes("a")
      // This is less than an election timeout, so n5 still counts as keeping up.
      runHeartbeatsOfFive(node, 3 * heartbeatMillis, { silent: ["n5"] })
      expect(successorOnDrain(node)).toBe("n4")
    })

    it.each([0, 30])(
      "a new leader passes over a voter that is replaying its log, also after a pause of %i ms",
      (pauseMillis) => {
        const node = candidate({ term: 4, voters: 5, preferredLeader: preferredLeaders, log: [3, 3] })
        node.appliedIndex = 2
        for (const peer of ["n2", "n3"]) node.receives(peer, Build.voteReply({ term: 4, granted: true }))
        node.pauses(pauseMillis)

        // All peers have the whole log. All but n5 have also applied as much as the leader.
        for (const peer of ["n2", "n3", "n4"]) acknowledge(node, peer, { match: 3, applied: 2 })
        acknowledge(node, "n5", { match: 3, applied: 0 })
        expect(successorOnDrain(node)).toBe("n4")
      }
    )

    it("a leader prefers a listed voter to an unlisted one that has applied more", () => {
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, 2 * electionTimeoutMillis, { silent: ["n5", "n4"] })
      node.proposes("a")
      acknowledge(node, "n2")
      expect(successorOnDrain(node)).toBe("n3")
    })

    it("a leader that removes itself takes the best of the voters with the longest log", () => {
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, electionTimeoutMillis)
      node.changes({ _tag: "Remove", nodeId: Build.id("n1") })
      // n5 lacks the removal, which is entry 2. n4 has it, but has applied less than n2 and n3.
      acknowledge(node, "n4", { match: 2, applied: 1 })
      acknowledge(node, "n2")
      acknowledge(node, "n3")
      expect(node.sent).toContainEqual(["n4", { _tag: "TimeoutNow", term: 4, preferredLeaders }])
    })

    it("a leader whose state machine lags takes the best of the voters that have applied a given index", () => {
      // n5 has applied entry 1, n4 entry 2, and n2 entry 3.
      const node = leaderOfFive()
      runHeartbeatsOfFive(node, electionTimeoutMillis)
      node.proposes("a", "b")
      acknowledge(node, "n2")
      acknowledge(node, "n4", { match: 3, applied: 2 })

      const readings = { nowMillis: node.nowMillis, wallMillis: 0, jitter: 0 }
      const bestThatHasApplied = (index: number) => Replay.findSuccessor(node.state, index, readings)
      expect(bestThatHasApplied(1)).toBe("n5")
      expect(bestThatHasApplied(2)).toBe("n4")
      expect(bestThatHasApplied(3)).toBe("n2")
    })
  })

  describe("the override after an operator's transfer", () => {
    it("lasts until the best voter is back from a restart, whichever others restart", () => {
      const node = leaderAfterTransfer("n3", { isManual: true })
      for (const peer of ["n2", "n3", "n4"]) {
        disconnect(node, peer)
        expect(transferTargets(node, 2 * firstWaitMillis)).toEqual([])
      }

      // The best voter goes down, and then comes back.
      disconnect(node, "n5")
      expect(transferTargets(node, 2 * firstWaitMillis, { silent: ["n5"] })).toEqual([])
      expect(transferTargets(node, oneTransferMillis)).toEqual(["n5"])
    })

    it("lasts while the best voter is down", () => {
      const node = leaderAfterTransfer("n4", { isManual: true })
      expect(transferTargets(node, severalWaitsMillis, { silent: ["n5"] })).toEqual([])
    })

    it("does not return if the best voter, whose restart has ended it, fails again", () => {
      const node = leaderAfterTransfer("n3", { isManual: true })
      disconnect(node, "n5")
      runHeartbeatsOfFive(node, electionTimeoutMillis)
      expect(transferTargets(node, firstWaitMillis, { silent: ["n5"] })).toEqual(["n4"])
    })

    it("ends if the best voter fails just after the second best is back from a restart", () => {
      const node = leaderAfterTransfer("n3", { isManual: true })
      disconnect(node, "n4")
      runHeartbeatsOfFive(node, electionTimeoutMillis)
      expect(transferTargets(node, firstWaitMillis, { silent: ["n5"] })).toEqual(["n4"])
    })
  })

  describe.each([
    { cause: "a drain", timeoutNowFields: {} },
    {
      cause: "a transfer from a leader with a different list",
      timeoutNowFields: { preferredLeaders: ["n1"] }
    }
  ])("the override after $cause", ({ timeoutNowFields }) => {
    it("lasts until the previous leader restarts", () => {
      const node = leaderAfterTransfer("n2", timeoutNowFields)
      expect(transferTargets(node, severalWaitsMillis)).toEqual([])
      disconnect(node, "n2")
      expect(transferTargets(node, 2 * electionTimeoutMillis)).toEqual(["n5"])
    })

    it("lasts until the previous leader falls silent", () => {
      const node = leaderAfterTransfer("n2", timeoutNowFields)
      expect(transferTargets(node, severalWaitsMillis)).toEqual([])
      expect(transferTargets(node, 2 * electionTimeoutMillis, { silent: ["n2"] })).toEqual(["n5"])
    })

    it("lasts until the previous leader is removed", () => {
      const node = leaderAfterTransfer("n2", timeoutNowFields)
      expect(transferTargets(node, severalWaitsMillis)).toEqual([])
      node.changes({ _tag: "Remove", nodeId: Build.id("n2") })
      expect(transferTargets(node, 2 * electionTimeoutMillis)).toEqual(["n5"])
    })
  })
})

describe("the order of successors", () => {
  it("makes followers time out in the order of the preferred leaders, and unlisted ones last", () => {
    // A follower waits one heartbeat interval longer for each voter before it.
    const deadlineWith = (preferredLeader: ReadonlyArray<string>) =>
      followerOf("n3", { term: 4, voters: 5, preferredLeader }).electionDeadlineMillis
    expect(deadlineWith(["n1", "n5"])).toBe(electionTimeoutMillis)
    expect(deadlineWith(["n5", "n1"])).toBe(electionTimeoutMillis + heartbeatMillis)
    // n9 is not a member, so it does not count.
    expect(deadlineWith(["n5", "n9", "n4"])).toBe(electionTimeoutMillis + 2 * heartbeatMillis)
  })

  /**
   * The order of unlisted voters depends on a hash of the Raft group's id, so these tests try many groups.
   */
  const groups = Array.from({ length: 100 }, (_, at) => `g${at}`)

  /** Allows three standard deviations of 100 coin tosses. */
  const expectAboutHalfOfGroups = (count: number) => {
    expect(Math.abs(count - groups.length / 2)).toBeLessThan(15)
  }

  /** Whether n1 times out before n2, the other follower of n3. */
  const timesOutFirst = (given: Partial<Given>) =>
    followerOf("n3", { term: 4, ...given }).electionDeadlineMillis === electionTimeoutMillis

  it("begins with the preferred leader in every group", () => {
    expect(groups.filter((groupId) => !timesOutFirst({ groupId, preferredLeader: "n1" }))).toEqual([])
    expect(groups.filter((groupId) => timesOutFirst({ groupId, preferredLeader: "n2" }))).toEqual([])
  })

  it("lets each of two unlisted followers time out first in about half of the groups", () => {
    expectAboutHalfOfGroups(groups.filter((groupId) => timesOutFirst({ groupId })).length)
  })

  it("makes each of two unlisted followers the target of a drain in about half of the groups", () => {
    const successors = groups.map((groupId) => {
      const node = leader({ term: 4, groupId })
      acknowledge(node, "n2")
      acknowledge(node, "n3")
      return successorOnDrain(node)
    })
    expectAboutHalfOfGroups(successors.filter((successor) => successor === "n2").length)
  })

  it("makes a pre-candidate grant a rival's pre-vote only if the rival comes first", () => {
    const replyToN2 = (preferredLeader: string) => {
      const node = preCandidate({ term: 4, preferredLeader })
      node.receives("n2", Build.preVote({ term: 5, last: Build.beforeFirstEntry }))
      return node.sent[0]?.[1]
    }
    expect(replyToN2("n1")).toMatchObject({ granted: false })
    expect(replyToN2("n2")).toMatchObject({ granted: true })
  })
})
