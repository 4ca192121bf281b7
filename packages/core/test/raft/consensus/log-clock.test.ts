/**
 * Tests the _log's time_, the clock from which a leader takes the timestamps of its entries
 * (`raft/consensus/Timestamps`). It follows the leader's wall clock, but within a term it runs at 0.5 to 1.1
 * times the rate of the leader's monotonic clock. So it neither jumps nor goes back, and leases and sessions
 * end "in a deterministic way" (thesis, section 6.3), and not because somebody has set a clock.
 *
 * The real rules run on the single node n1 of `Harness.ts`. `waits` moves both of its clocks, and `setsClock`
 * sets how far the wall clock is ahead of the monotonic one.
 */
import { describe, expect, it } from "vitest"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index, leader, type Subject, term } from "../../support/consensus/Harness.ts"

const hourMillis = 3_600_000
/** The harness's heartbeat interval. */
const heartbeatMillis = 20

/** Proposes a command, and returns its timestamp. */
const timeOfCommand = (node: Subject): number => node.proposes("x").lastTimestampMillis

/** Lets a second pass for the leader of term 4. n2 answers each heartbeat, so that it does not step down. */
const leadsForASecond = (node: Subject): Subject => {
  for (let passedMillis = 0; passedMillis < 1000; passedMillis += heartbeatMillis) {
    node.waits(heartbeatMillis).firesHeartbeatTimer()
    node.receives("n2", Build.accepted({ term: 4, match: 1 }))
  }
  return node
}

/** Makes a follower of term 3 the leader of term 4. Its last entry is then its no-op. */
const winsElection = (node: Subject): Subject =>
  node
    .timesOut()
    .receives("n2", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    .receives("n2", Build.voteReply({ term: 4, granted: true }))

describe("the log's time", () => {
  it("advances with the leader's wall clock while that runs at the rate of its monotonic clock", () => {
    const node = winsElection(follower({ term: 3 }).setsClock(7 * hourMillis))
    const before = timeOfCommand(leadsForASecond(node))
    expect(timeOfCommand(node.waits(30)) - before).toBe(30)
    expect(timeOfCommand(leadsForASecond(node)) - before).toBe(30 + 1_000)
  })

  it("goes at most a tenth faster than the leader's monotonic clock, however far its wall clock jumps ahead", () => {
    const node = leader({ term: 4 })
    const before = timeOfCommand(node)
    node.setsClock(2 * hourMillis)
    expect(timeOfCommand(node) - before).toBe(0)
    expect(timeOfCommand(node.waits(10)) - before).toBe(11)
    expect(timeOfCommand(leadsForASecond(node)) - before).toBe(11 + 1_100)
  })

  it("catches up with a wall clock that jumped ahead, and then runs at its rate", () => {
    // The log's time gains 100 ms in a second, so it catches up in the first of the two seconds.
    const jumpMillis = 100
    const node = leader({ term: 4 })
    const before = timeOfCommand(node)
    node.setsClock(jumpMillis)
    leadsForASecond(leadsForASecond(node))
    expect(timeOfCommand(node) - before).toBe(2_000 + jumpMillis)
  })

  it("goes half as fast as the leader's monotonic clock after its wall clock jumped back", () => {
    const node = leader({ term: 4 }).setsClock(hourMillis)
    const before = timeOfCommand(leadsForASecond(leadsForASecond(node)))
    node.setsClock(-hourMillis)
    expect(timeOfCommand(node)).toBe(before)
    expect(timeOfCommand(leadsForASecond(node)) - before).toBe(500)
  })

  it("goes at most a tenth faster between two entries, also when the wall clock was behind at the first", () => {
    const node = leader({ term: 4 }).setsClock(-hourMillis).waits(15)
    const before = timeOfCommand(node)
    node.setsClock(hourMillis).waits(2)
    // Timestamps are whole milliseconds, so 2.2 ms may show as 3.
    expect(timeOfCommand(node) - before).toBeLessThanOrEqual(3)
  })

  it("does not stand still when there are several entries in each millisecond", () => {
    const node = leader({ term: 4 }).setsClock(-hourMillis)
    const before = timeOfCommand(node)
    for (let entry = 0; entry < 100; entry++) node.waits(0.25).proposes("x")
    // The wall clock is behind, so half of the 25 ms count, rounded down.
    expect(timeOfCommand(node) - before).toBe(12)
  })

  it("never goes back, even if the wall clock jumps forward and back between two heartbeats", () => {
    const node = leader({ term: 4 })
    const clockOffsets = [0, 5, -5, 40, -40, 1, -1]
    const times = clockOffsets.map((offsetMillis) => timeOfCommand(node.setsClock(offsetMillis).waits(1)))
    expect(times).toEqual(times.toSorted((a, b) => a - b))
  })

  it("continues from the last entry under a new leader whose clock is behind", () => {
    const first = { firstIndex: index(1), term: term(3), timestampMillis: hourMillis }
    const blocks = [LogEntry.encodeBlock([Build.command("x")], first)]
    const node = follower({ term: 3 })
    node.receives("n2", Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, blocks }))
    expect(winsElection(node).lastTimestampMillis).toBe(hourMillis)
    // From there, it goes half as fast as the monotonic clock.
    expect(timeOfCommand(node.waits(100))).toBe(hourMillis + 50)
  })

  it("continues from the snapshot under a new leader whose log is empty and whose clock is behind", () => {
    const node = follower({ term: 3, config: { snapshotTrailingEntries: 0 } })
    node.receivesSnapshot("n2", { index: 3, term: 1 }, { timestampMillis: hourMillis })
    expect(winsElection(node).lastTimestampMillis).toBe(hourMillis)
  })

  it("jumps to the clock of a new leader that is ahead, because the time without a leader is unknown", () => {
    const node = winsElection(follower({ term: 3 }).setsClock(hourMillis))
    expect(node.lastTimestampMillis - node.nowMillis).toBe(hourMillis)
  })
})
