/** When a read that waits for a quorum, or for the state machine, may run. */
import * as Effect from "effect/Effect"
import { expect, it } from "vitest"
import { PendingReads } from "../../../src/internal/raft/calls/Reads.ts"
import { index } from "../../support/consensus/Harness.ts"

const begin = (reads: PendingReads, beganMillis: number, machine?: number) => {
  const read = { id: -1, result: "waiting" }
  const confirmed = reads.run(beganMillis, (id) => void (read.id = id), machine)
  Effect.runFork(
    Effect.match(confirmed, {
      onSuccess: () => (read.result = "ran"),
      onFailure: ({ _tag }) => (read.result = _tag)
    })
  )
  return read
}

it("when a read times out, a later one that was confirmed with it still runs", () => {
  const reads = new PendingReads(3000)
  const [early, late] = [begin(reads, 0), begin(reads, 1)]
  reads.confirm([early.id, late.id], index(5), index(4))
  reads.expire(0)
  expect([early.result, late.result]).toEqual(["NoLeader", "waiting"])
  reads.onApplied(index(5))
  expect(late.result).toBe("ran")
})

it("while an entry is postponed, only the reads of machines that are up to date run", () => {
  const [current, behind] = [1, 2]
  const reads = new PendingReads(3000)
  reads.readableIndex = (machine) => (machine === behind ? 4 : 5)
  const all = [begin(reads, 0, current), begin(reads, 0, behind), begin(reads, 0)]
  reads.confirm(
    all.map(({ id }) => id),
    index(5),
    index(3)
  )
  expect(all.map(({ result }) => result)).toEqual(["ran", "waiting", "waiting"])
  reads.onApplied(index(5))
  expect(all.map(({ result }) => result)).toEqual(["ran", "ran", "ran"])
})
