/**
 * Tests the rules that keep a node whose wall clock is far ahead from leading (see `ClockSkew`). Such a
 * leader would write its time into the log, and so fire all timers early. Voters therefore refuse it, but
 * _give in_ after a while, because it may be the only node that can win. A member's _skew_ is how far its
 * wall clock is ahead of the majority's.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). Its wall clock starts at 0, unless `setsClock` moves it. The election timeout is 100 ms, and
 * the heartbeat interval 20 ms.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, leader, type Subject } from "../../support/consensus/Harness.ts"

/** How far a candidate's clock may be ahead. */
const maxAheadMillis = 5 * 60_000
/** A voter gives in ten election timeouts after its first refusal. */
const giveInMillis = 10 * 100
const year = 365 * 86_400_000

/** The voter's term and log. */
const voter = { term: 3, log: [1, 3] }
/** The candidate's last entry. It is ahead of the voter's log, so only the clock can cause a refusal. */
const last = { index: 20, term: 8 }

describe.each([
  ["pre-vote", Build.preVote],
  ["vote", Build.requestVote]
])("a %s", (_, request) => {
  /**
   * The candidate n3, whose wall clock shows `wallMillis`, asks the node. Returns whether that is granted.
   */
  const ask = (node: Subject, wallMillis: number, { term } = { term: 9 }): boolean => {
    node.receives("n3", { ...request({ term, last: { ...last, term: term - 1 } }), wallMillis })
    return node.sent.some(([, reply]) => "granted" in reply && reply.granted)
  }

  it("is refused if the candidate's clock is more than five minutes ahead", () => {
    expect(ask(follower(voter), maxAheadMillis)).toBe(true)
    expect(ask(follower(voter), maxAheadMillis + 1)).toBe(false)
  })

  it("is granted if the candidate's clock is behind", () => {
    expect(ask(follower(voter).setsClock(year), 0)).toBe(true)
  })

  it("is granted after the cluster was off for a year", () => {
    expect(ask(follower(voter).setsClock(year), year)).toBe(true)
  })

  it("is granted if the time in the voter's log is as far ahead as the candidate's clock", () => {
    // The voter installs a snapshot whose last entry has that time.
    const node = follower(voter).receivesSnapshot("n2", { index: 5, term: 3 }, { timestampMillis: year })
    expect(ask(node, year)).toBe(true)
  })

  it("is granted ten election timeouts after the first refusal, however long the voter was alone before", () => {
    const node = follower(voter)
    expect(ask(node.waits(60_000), year)).toBe(false)
    expect(ask(node.waits(giveInMillis - 1), year)).toBe(false)
    expect(ask(node.waits(1), year)).toBe(true)
  })

  it("is refused with a new wait if another node has led since the first refusal", () => {
    const node = follower(voter)
    // This refusal starts the wait after which the voter would give in.
    ask(node, year)
    node.waits(1).receives("n2", Build.appendEntries({ term: 9, prev: Build.beforeFirstEntry }))
    expect(ask(node.waits(2 * giveInMillis), year, { term: 10 })).toBe(false)
  })

  it("is refused with a new wait if the voter has led since the first refusal", () => {
    const node = follower({ ...voter, config: { preVote: false } })
    // This refusal starts the wait after which the voter would give in.
    ask(node, year)
    // The voter wins an election, and is deposed when it learns of term 11.
    const term = node.timesOut().state.currentTerm
    expect(node.receives("n2", Build.voteReply({ term, granted: true })).role).toBe("Leader")
    node.receives("n2", Build.staleTerm(11))
    expect(ask(node.waits(2 * giveInMillis), year, { term: 12 })).toBe(false)
  })
})

it("a voter reports once that it refuses, and once that it gives in", () => {
  const node = follower(voter)
  const request = { ...Build.requestVote({ term: 9, last, leadershipTransfer: true }), wallMillis: year }
  const reportsAfter = (millis: number) =>
    node.waits(millis).receives("n3", request).actionsOf("CandidateClockAhead")
  expect(reportsAfter(0)).toMatchObject([{ candidate: "n3", granted: false }])
  expect(reportsAfter(1)).toEqual([])
  expect(reportsAfter(giveInMillis - 1)).toMatchObject([{ granted: true }])
  expect(reportsAfter(1)).toEqual([])
})

it.each([true, false])("a candidate sends its wall clock with its requests (preVote: %s)", (preVote) => {
  const node = candidate({ term: 4, config: { preVote } }).setsClock(year).timesOut()
  expect(node.voteRequestFor("n2")).toMatchObject({ wallMillis: year + node.nowMillis })
})

describe("a leader", () => {
  /** Each peer acknowledges the no-op, with a wall clock that is its offset ahead of the leader's. */
  const hearClocks = (node: Subject, offsets: Record<string, number>) => {
    for (const [peer, offset] of Object.entries(offsets))
      node.receives(peer, {
        ...Build.accepted({ term: 4, match: 1, applied: 1 }),
        wallMillis: node.nowMillis + offset
      })
    return node
  }

  /** An operator requests a transfer. With `null`, the leader chooses the successor. */
  const requestTransfer = (node: Subject, to: string | null) =>
    node.happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: to === null ? null : Build.id(to)
    })

  it("refuses a transfer to a node whose clock is far ahead, until that is corrected", () => {
    const node = hearClocks(leader({ term: 4 }), { n2: year, n3: 0 })
    expect(requestTransfer(node, "n2").actions).toMatchObject([{ reason: "ClockAhead" }])
    hearClocks(node, { n2: 0 })
    expect(requestTransfer(node, "n2").sent).toMatchObject([["n2", { _tag: "TimeoutNow" }]])
  })

  it("does not choose a successor whose clock is far ahead, even if that is the preferred leader", () => {
    const node = hearClocks(leader({ term: 4, preferredLeader: "n2" }), { n2: year, n3: 0 })
    expect(requestTransfer(node, null).sent).toMatchObject([["n3", { _tag: "TimeoutNow" }]])
  })

  it("transfers leadership back to the preferred leader as soon as its clock is corrected", () => {
    const node = leader({ term: 4, preferredLeader: "n2" })
    const transfersAtNextHeartbeat = (offsetOfN2: number) =>
      hearClocks(node.waits(20), { n2: offsetOfN2, n3: 0 }).firesHeartbeatTimer().actionsOf("TransferBegun")
    // 40 heartbeats are longer than the five election timeouts for which a preferred leader must keep up.
    for (let beat = 0; beat < 40; beat++) expect(transfersAtNextHeartbeat(year)).toEqual([])
    expect(transfersAtNextHeartbeat(0)).toMatchObject([{ to: "n2" }])
  })

  it("sends no TimeoutNow if it learns during a transfer that the target's clock is far ahead", () => {
    const node = requestTransfer(leader({ term: 4 }), "n2")
    expect(hearClocks(node, { n2: year }).sent).toEqual([])
  })

  it("whose clock is behind the majority's attributes the skew to itself, and can still transfer leadership", () => {
    const node = hearClocks(leader({ term: 4 }), { n2: year, n3: year }).firesHeartbeatTimer()
    expect(node.state.clockSkewSeconds).toBe(-year / 1000)
    expect(node.takeAppendsTo("n2")).toMatchObject([{ clockSkewSeconds: 0 }])
    expect(requestTransfer(node, "n2").sent).toMatchObject([["n2", { _tag: "TimeoutNow" }]])
  })

  it.each([
    [60_000, 60],
    // Messages encode the skew in 32 bits.
    [100 * year, 2 ** 31 - 1]
  ])("tells a peer that is %i ms ahead that its skew is %i s", (offsetOfN2, clockSkewSeconds) => {
    const node = hearClocks(leader({ term: 4 }), { n2: offsetOfN2, n3: 0 }).firesHeartbeatTimer()
    expect(node.takeAppendsTo("n2")).toMatchObject([{ clockSkewSeconds }])
    expect(node.state.clockSkewSeconds).toBe(0)
  })
})
