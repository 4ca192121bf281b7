/**
 * Tests when `PendingReads` lets a linearizable read run. A read first waits until a quorum has confirmed its
 * read index, and then until the node has applied that index. There is no node here: the tests report both
 * events themselves.
 */
import * as Effect from "effect/Effect"
import { expect, it } from "vitest"
import { PendingReads } from "../../../src/internal/raft/calls/Reads.ts"
import { index } from "../../support/consensus/Harness.ts"

const timeoutMillis = 3000

/**
 * Begins a read, optionally of one state machine only. The returned `result` is "waiting" at first, and
 * changes to "ran" or to the tag of the read's error.
 */
const beginRead = (reads: PendingReads, { atMillis, machine }: { atMillis: number; machine?: number }) => {
  const read = { id: -1, result: "waiting" }
  const rememberId = (id: number): undefined => {
    read.id = id
  }
  Effect.runFork(
    Effect.match(reads.run(atMillis, rememberId, machine), {
      onSuccess: () => {
        read.result = "ran"
      },
      onFailure: ({ _tag }) => {
        read.result = _tag
      }
    })
  )
  return read
}

it("when a read times out, a later one that was confirmed with it still runs", () => {
  const reads = new PendingReads(timeoutMillis)
  const early = beginRead(reads, { atMillis: 0 })
  const late = beginRead(reads, { atMillis: 1 })
  const readIndex = index(5)
  const appliedIndex = index(4)
  reads.confirm([early.id, late.id], readIndex, appliedIndex)

  // This times out the reads that began at 0 ms or earlier.
  reads.expire(0)
  expect([early.result, late.result]).toEqual(["NoLeader", "waiting"])

  reads.onApplied(readIndex)
  expect(late.result).toBe("ran")
})

it("while the application postpones an entry, only reads of state machines that are up to date run", () => {
  const currentMachine = 1
  const laggingMachine = 2
  const readIndex = index(5)
  const appliedIndex = index(3)
  const reads = new PendingReads(timeoutMillis)
  // An application may postpone an entry, for example during a migration. It then tells up to which read
  // index each state machine can still answer.
  reads.readableIndex = (machine) => (machine === laggingMachine ? readIndex - 1 : readIndex)
  const ofCurrent = beginRead(reads, { atMillis: 0, machine: currentMachine })
  const ofLagging = beginRead(reads, { atMillis: 0, machine: laggingMachine })
  const ofAny = beginRead(reads, { atMillis: 0 })

  reads.confirm([ofCurrent.id, ofLagging.id, ofAny.id], readIndex, appliedIndex)
  expect([ofCurrent.result, ofLagging.result, ofAny.result]).toEqual(["ran", "waiting", "waiting"])

  reads.onApplied(readIndex)
  expect([ofCurrent.result, ofLagging.result, ofAny.result]).toEqual(["ran", "ran", "ran"])
})
