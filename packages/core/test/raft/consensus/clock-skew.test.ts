/**
 * A node whose wall clock is far ahead avoids leading. An election timeout is 100 ms, and a heartbeat
 * interval 20 ms.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, leader, type Subject } from "../../support/consensus/Harness.ts"

const limit = 5 * 60_000
const year = 365 * 86_400_000
const given = { term: 3, log: [1, 3] }
const last = { index: 20, term: 8 }

describe.each([
  ["pre-vote", Build.preVote],
  ["vote", Build.requestVote]
])("a %s", (_, request) => {
  const grants = (node: Subject, wallMillis: number, term = 9) =>
    node
      .receives("n3", { ...request({ term, last: { ...last, term: term - 1 } }), wallMillis })
      .sent.some(([, reply]) => "granted" in reply && reply.granted)

  it("is refused if the candidate's clock is more than five minutes ahead", () => {
    expect([grants(follower(given), limit), grants(follower(given), limit + 1)]).toEqual([true, false])
  })

  it("is granted if the candidate's clock is behind", () => {
    expect(grants(follower(given).setsClock(year), 0)).toBe(true)
  })

  it("is granted after the cluster was off for a year", () => {
    expect(grants(follower(given).setsClock(year), year)).toBe(true)
  })

  it("is granted if the log is as far ahead as the candidate", () => {
    const node = follower(given).hasReceived("n2", { index: 5, term: 3 }, { timestampMillis: year })
    expect(grants(node, year)).toBe(true)
  })

  it("is granted ten election timeouts after the first refusal, however long the voter was alone before", () => {
    const node = follower(given)
    expect([60_000, 999, 1].map((millis) => grants(node.waits(millis), year))).toEqual([false, false, true])
  })

  it("is refused again after another node has led", () => {
    const node = follower(given)
    grants(node, year)
    node.waits(1).receives("n2", Build.appendEntries({ term: 9, prev: Build.start }))
    expect(grants(node.waits(2_000), year, 10)).toBe(false)
  })

  it("is refused again after the voter has led", () => {
    const node = follower({ ...given, config: { preVote: false } })
    grants(node, year)
    const term = node.timesOut().state.currentTerm
    expect(node.receives("n2", Build.voteReply({ term, granted: true })).role).toBe("Leader")
    node.receives("n2", Build.staleTerm(11))
    expect(grants(node.waits(2_000), year, 12)).toBe(false)
  })
})

it("a voter reports once that it refuses, and once that it gives in", () => {
  const node = follower(given)
  const request = { ...Build.requestVote({ term: 9, last, leadershipTransfer: true }), wallMillis: year }
  const reports = [0, 1, 999, 1].map((millis) =>
    node.waits(millis).receives("n3", request).actionsOf("CandidateClockAhead")
  )
  expect(reports).toMatchObject([[{ candidate: "n3", granted: false }], [], [{ granted: true }], []])
})

it.each([true, false])("a candidate sends its clock (preVote: %s)", (preVote) => {
  const node = candidate({ term: 4, config: { preVote } }).setsClock(year).timesOut()
  expect(node.requestsTo("n2")).toMatchObject({ wallMillis: year + node.nowMillis })
})

describe("a leader", () => {
  const hears = (node: Subject, offsets: Record<string, number>) => {
    for (const [peer, offset] of Object.entries(offsets))
      node.receives(peer, {
        ...Build.accepted({ term: 4, match: 1, applied: 1 }),
        wallMillis: node.nowMillis + offset
      })
    return node
  }
  const transfers = (node: Subject, to: string | null) =>
    node.happens({
      _tag: "TransferRequested",
      requestId: 1,
      kind: "Manual",
      to: to === null ? null : Build.id(to)
    })

  it("refuses a transfer to a node whose clock is far ahead, until that is corrected", () => {
    const node = hears(leader({ term: 4 }), { n2: year, n3: 0 })
    expect(transfers(node, "n2").actions).toMatchObject([{ reason: "ClockAhead" }])
    expect(transfers(hears(node, { n2: 0 }), "n2").sent).toMatchObject([["n2", { _tag: "TimeoutNow" }]])
  })

  it("passes over that node when it chooses a successor, even if it is the preferred leader", () => {
    const node = hears(leader({ term: 4, preferredLeader: "n2" }), { n2: year, n3: 0 })
    expect(transfers(node, null).sent).toMatchObject([["n3", { _tag: "TimeoutNow" }]])
  })

  it("transfers leadership back to the preferred leader as soon as its clock is corrected", () => {
    const node = leader({ term: 4, preferredLeader: "n2" })
    const beats = (n2: number) =>
      hears(node.waits(20), { n2, n3: 0 }).heartbeatDue().actionsOf("TransferBegun")
    for (let count = 0; count < 40; count++) expect(beats(year)).toEqual([])
    expect(beats(0)).toMatchObject([{ to: "n2" }])
  })

  it("sends no TimeoutNow if it learns of the target's clock during the transfer", () => {
    expect(hears(transfers(leader({ term: 4 }), "n2"), { n2: year }).sent).toEqual([])
  })

  it("whose own clock is behind knows that, and can transfer leadership", () => {
    const node = hears(leader({ term: 4 }), { n2: year, n3: year }).heartbeatDue()
    expect(node.state.clockSkewSeconds).toBe(-year / 1000)
    expect(node.replicatesTo("n2")).toMatchObject([{ clockSkewSeconds: 0 }])
    expect(transfers(node, "n2").sent).toMatchObject([["n2", { _tag: "TimeoutNow" }]])
  })

  it.each([
    [60_000, 60],
    [100 * year, 2 ** 31 - 1]
  ])("tells a peer that is %i ms ahead a skew of %i s", (n2, clockSkewSeconds) => {
    const node = hears(leader({ term: 4 }), { n2, n3: 0 }).heartbeatDue()
    expect(node.replicatesTo("n2")).toMatchObject([{ clockSkewSeconds }])
    expect(node.state.clockSkewSeconds).toBe(0)
  })
})
