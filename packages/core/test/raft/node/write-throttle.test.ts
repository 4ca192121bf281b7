/**
 * Tests `WriteThrottle` on its own, with a fake clock and made-up progress of one peer.
 *
 * A peer that has fallen behind cannot catch up with a leader that applies entries nonstop at the same speed.
 * For such a peer, the throttle makes the leader _rest_ half of the time. It decides that every 2 s.
 *
 * The leader here applies 200 entries in that period. A peer counts as behind if it lags by more than 52
 * entries, which is half a second of the leader's work plus a slack of two.
 */
import { expect, it } from "vitest"
import { CommandCost } from "../../../src/internal/raft/calls/CommandCost.ts"
import type { Leader } from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Progress from "../../../src/internal/raft/consensus/Progress.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { WriteThrottle } from "../../../src/internal/raft/node/WriteThrottle.ts"

const peer = NodeId.make("n2")

const periodMillis = 2000
const heartbeatMillis = 100

interface Indexes {
  readonly leaderApplied: number
  readonly peerApplied: number
  /** The last entry that the peer has stored. By default it has all that the leader has applied. */
  readonly peerStored?: number | undefined
}

const makeThrottle = () => {
  const clock = { nowMillis: 0 }
  /** The peer for which the throttle has announced its beginning, once for each announcement. */
  const announced: Array<NodeId> = []
  const throttle = new WriteThrottle(
    () => clock.nowMillis,
    heartbeatMillis,
    (id) => announced.push(id)
  )
  /**
   * Lets one period pass, which ends at these indexes, and returns whether the throttle is needed then. The
   * first call only sets the starting point.
   */
  const endPeriod = ({ leaderApplied, peerApplied, peerStored = leaderApplied }: Indexes) => {
    const progress = Progress.ProgressMap.of([peer], {
      ...Progress.initial({ nextIndex: LogIndex.make(1), nowMillis: 0 }),
      appliedIndex: LogIndex.make(peerApplied),
      matchIndex: LogIndex.make(peerStored)
    })
    clock.nowMillis += periodMillis
    throttle.observe({ progress } as Leader, leaderApplied, clock.nowMillis)
    return throttle.isNeeded
  }
  return { throttle, clock, announced, endPeriod }
}

// While the leader goes from index 1000 to 1200, the peer's applied index goes from `from` to `to`.
it.each([
  { situation: "is behind and equally fast", from: 500, to: 700, isNeeded: true },
  { situation: "keeps up", from: 980, to: 1180, isNeeded: false },
  { situation: "is behind and slower", from: 500, to: 650, isNeeded: false },
  { situation: "is behind but faster", from: 500, to: 800, isNeeded: false },
  { situation: "is down", from: 500, to: 500, isNeeded: false },
  { situation: "is behind only because it stores late", from: 900, to: 1100, stored: 1110, isNeeded: false }
])("a peer that $situation needs the throttle: $isNeeded", ({ from, isNeeded, stored, to }) => {
  const { endPeriod } = makeThrottle()
  endPeriod({ leaderApplied: 1000, peerApplied: from })
  expect(endPeriod({ leaderApplied: 1200, peerApplied: to, peerStored: stored })).toBe(isNeeded)
})

it("the throttle is announced once, and lasts until the peer has caught up", () => {
  const { announced, endPeriod } = makeThrottle()
  expect(endPeriod({ leaderApplied: 1000, peerApplied: 750 })).toBe(false)
  // The peer is as fast as the leader, and stays 250 entries behind.
  expect(endPeriod({ leaderApplied: 1200, peerApplied: 950 })).toBe(true)
  // The leader now works at half its speed, so the lag shrinks to 150 entries, and then to 50.
  expect(endPeriod({ leaderApplied: 1300, peerApplied: 1150 })).toBe(true)
  expect(endPeriod({ leaderApplied: 1400, peerApplied: 1350 })).toBe(false)
  expect(announced).toEqual([peer])
})

it("a leader rests for as long as a handler works, but counts at most 500 ms of a handler's time", () => {
  const { clock, throttle } = makeThrottle()
  const cost = new CommandCost("Work", false)
  // A handler that seems to take a minute was most likely hit by a pause of the process.
  cost.onHandled(60_000)
  throttle.onAdmitted(cost.handlerMillis)

  // The work and the rest take 500 ms each. The throttle counts them from one heartbeat interval ago.
  const restEndMillis = 2 * 500 - heartbeatMillis
  clock.nowMillis = restEndMillis - 1
  expect(throttle.isResting()).toBe(true)
  clock.nowMillis = restEndMillis
  expect(throttle.isResting()).toBe(false)
})
