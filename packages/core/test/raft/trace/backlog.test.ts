/**
 * Tests `Backlog`, which tells since when the oldest unfinished work has been waiting. The health monitor
 * uses one for entries that are not applied yet, and one for writes that are not durable yet.
 */
import { assert, it } from "@effect/vitest"
import { Backlog } from "../../../src/internal/raft/trace/Backlog.ts"

/** A backlog does not distinguish times that are closer together than this. */
const resolutionMillis = 10

/** When the work at `sequence` began to wait. The times are far enough apart to be distinguished. */
const arrivalMillis = (sequence: number) => sequence * resolutionMillis

it("a backlog knows since when its oldest work has waited, and never understates the age when it is long", () => {
  const lastSequence = 1_000
  let finishedSequence = 0
  const backlog = new Backlog(resolutionMillis, () => finishedSequence)
  for (let sequence = 1; sequence <= lastSequence; sequence++) backlog.add(sequence, arrivalMillis(sequence))

  finishedSequence = 100
  assert.strictEqual(backlog.sinceMillis(), arrivalMillis(101))

  // A backlog remembers only 256 times. For later work, it may give too early a time, but not too late a one.
  finishedSequence = lastSequence - 1
  assert.isAtMost(backlog.sinceMillis()!, arrivalMillis(lastSequence))

  finishedSequence = lastSequence
  assert.isUndefined(backlog.sinceMillis())
})
