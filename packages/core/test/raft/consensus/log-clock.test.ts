/**
 * Time in the log: it is slewed, not stepped, and never goes back. Leases and sessions end by it "in a
 * deterministic way" (thesis, section 6.3), and not because a leader's clock was set.
 */
import { describe, expect, it } from "vitest"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index, leader, type Subject, term } from "../../support/consensus/Harness.ts"

const hourMillis = 3_600_000

/** The timestamp of a command that is proposed now. */
const timeOfCommand = (node: Subject): number => node.proposes("x").lastTimestampMillis

/** Leads for a second. Each heartbeat, every 20 ms, is answered. */
const leadsForASecond = (node: Subject): Subject => {
  for (let beat = 0; beat < 50; beat++)
    node
      .waits(20)
      .heartbeatDue()
      .receives("n2", Build.accepted({ term: 4, match: 1 }))
  return node
}

/** Becomes a candidate in term 4, and wins. */
const wins = (node: Subject): Subject =>
  node
    .timesOut()
    .receives("n2", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    .receives("n2", Build.voteReply({ term: 4, granted: true }))

describe("time in the log", () => {
  it("follows the leader's wall clock while that runs at the rate of its monotonic clock", () => {
    const node = wins(follower({ term: 3 }).setsClock(7 * hourMillis))
    const began = timeOfCommand(leadsForASecond(node))
    expect(timeOfCommand(node.waits(30)) - began).toBe(30)
    expect(timeOfCommand(leadsForASecond(node)) - began).toBe(1_030)
  })

  it("goes at most a tenth faster than the leader's monotonic clock, however far its wall clock jumps ahead", () => {
    const node = leader({ term: 4 })
    const before = timeOfCommand(node)
    node.setsClock(2 * hourMillis)
    expect(timeOfCommand(node) - before).toBe(0)
    expect(timeOfCommand(node.waits(10)) - before).toBe(11)
    expect(timeOfCommand(leadsForASecond(node)) - before).toBe(1_111)
  })

  it("catches up with a wall clock that jumped ahead, and then runs at its rate", () => {
    const node = leader({ term: 4 })
    const before = timeOfCommand(node)
    node.setsClock(100)
    for (let second = 0; second < 2; second++) leadsForASecond(node)
    expect(timeOfCommand(node) - before).toBe(2_100)
  })

  it("goes half as fast as the leader's monotonic clock after its wall clock jumped back", () => {
    const node = leader({ term: 4 }).setsClock(hourMillis)
    const before = timeOfCommand(leadsForASecond(leadsForASecond(node)))
    node.setsClock(-hourMillis)
    expect(timeOfCommand(node)).toBe(before)
    expect(timeOfCommand(leadsForASecond(node)) - before).toBe(500)
  })

  it("goes at most a tenth faster between any two entries, also when the wall clock was behind at the first", () => {
    const node = leader({ term: 4 }).setsClock(-hourMillis).waits(15)
    const before = timeOfCommand(node)
    expect(timeOfCommand(node.setsClock(hourMillis).waits(2)) - before).toBeLessThanOrEqual(3)
  })

  it("does not stand still when there are many entries in each millisecond", () => {
    const node = leader({ term: 4 }).setsClock(-hourMillis)
    const before = timeOfCommand(node)
    for (let entry = 0; entry < 100; entry++) timeOfCommand(node.waits(0.25))
    expect(timeOfCommand(node) - before).toBe(12)
  })

  it("never goes back, even if the wall clock jumps forward and back between two heartbeats", () => {
    const node = leader({ term: 4 })
    const times = [0, 5, -5, 40, -40, 1, -1].map((offset) => timeOfCommand(node.setsClock(offset).waits(1)))
    expect(times).toEqual(times.toSorted((a, b) => a - b))
  })

  it("continues from the last entry or snapshot under a new leader whose clock is behind", () => {
    const first = { firstIndex: index(1), term: term(3), timestampMillis: hourMillis }
    const blocks = [LogEntry.encodeBlock([Build.command("x")], first)]
    const heard = follower({ term: 3 }).receives(
      "n2",
      Build.appendEntries({ term: 3, prev: Build.start, blocks })
    )
    expect(wins(heard).lastTimestampMillis).toBe(hourMillis)
    expect(timeOfCommand(heard.waits(100))).toBe(hourMillis + 50)
    const restored = follower({ term: 3, config: { snapshotTrailingEntries: 0 } })
    restored.hasReceived("n2", { index: 3, term: 1 }, { timestampMillis: hourMillis })
    expect(wins(restored).lastTimestampMillis).toBe(hourMillis)
  })

  it("follows a new leader's clock immediately, because the time without a leader is unknown", () => {
    const node = wins(follower({ term: 3 }).setsClock(hourMillis))
    expect(node.lastTimestampMillis - node.nowMillis).toBe(hourMillis)
  })
})
