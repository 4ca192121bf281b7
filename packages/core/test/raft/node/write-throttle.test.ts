/** A leader that applies 100 entries a second, and one peer. */
import { expect, it } from "vitest"
import { CommandCost } from "../../../src/internal/raft/calls/CommandCost.ts"
import type { Leader } from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Progress from "../../../src/internal/raft/consensus/Progress.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { WriteThrottle } from "../../../src/internal/raft/node/WriteThrottle.ts"

const peer = NodeId.make("n2")

const start = () => {
  const seen = { nowMillis: 0, begun: [] as Array<NodeId> }
  const throttle = new WriteThrottle(
    () => seen.nowMillis,
    100,
    (id) => seen.begun.push(id)
  )
  /** Two seconds have passed, after which the leader and the peer are at these indexes. */
  const observe = (leader: number, applied: number, stored = leader) => {
    const progress = Progress.ProgressMap.of([peer], {
      ...Progress.initial({ nextIndex: LogIndex.make(1), nowMillis: 0 }),
      appliedIndex: LogIndex.make(applied),
      matchIndex: LogIndex.make(stored)
    })
    throttle.observe({ progress } as Leader, leader, (seen.nowMillis += 2000))
    return throttle.isNeeded
  }
  return { throttle, seen, observe }
}

it.each([
  { peer: "is behind and equally fast", from: 500, to: 700, isNeeded: true },
  { peer: "keeps up", from: 980, to: 1180, isNeeded: false },
  { peer: "is slower", from: 500, to: 650, isNeeded: false },
  { peer: "gains by itself", from: 500, to: 800, isNeeded: false },
  { peer: "is down", from: 500, to: 500, isNeeded: false },
  { peer: "only stores late", from: 900, to: 1100, stored: 1110, isNeeded: false }
])("a peer that $peer needs the throttle: $isNeeded", ({ from, isNeeded, stored, to }) => {
  const { observe } = start()
  observe(1000, from)
  expect(observe(1200, to, stored)).toBe(isNeeded)
})

it("the throttle is announced once, and lasts until the peer has caught up", () => {
  const { observe, seen } = start()
  const needed = [observe(1000, 750), observe(1200, 950), observe(1300, 1150), observe(1400, 1350)]
  expect([needed, seen.begun]).toEqual([[false, true, true, false], [peer]])
})

it("a leader rests for as long as it has worked, and a pause in a handler does not count as work", () => {
  const { throttle, seen } = start()
  const cost = new CommandCost("Work", false)
  cost.onHandled(60_000)
  throttle.onAdmitted(cost.handlerMillis)
  expect([899, 900].map((nowMillis) => ((seen.nowMillis = nowMillis), throttle.isResting()))).toEqual([
    true,
    false
  ])
})
