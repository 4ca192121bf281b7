/** Removing a timer must not take longer with each workflow that sleeps on the same shard. */
import { assert, it } from "vitest"
import { clockType, type Request } from "../../src/internal/machine/Message.ts"
import { setUp } from "../support/WorkflowsByHand.ts"

const timerCount = 1000

/**
 * Stores open timers with these delivery times, and counts how often their entries in the mailbox are read.
 */
const setUpTimers = (dueMillisOf: (index: number) => number) => {
  const { ask, runOf, state } = setUp()
  ask("order")
  const run = runOf("order")!
  const { messages } = state()
  const timers = Array.from({ length: timerCount }, (_, index): Request => {
    const id = `timer ${index}`
    return { ...run, id, entityType: clockType, primaryKey: id, deliverAtMillis: dueMillisOf(index) }
  })
  for (const timer of timers) messages.restore(timer)

  const counter = { reads: 0 }
  const { delayed } = messages["mailboxes"]["byShard"].get(run.shard)!
  for (const [index, entry] of delayed.entries()) {
    delayed[index] = new Proxy(entry, {
      get: (target, key: keyof typeof entry) => {
        counter.reads += 1
        return target[key]
      }
    })
  }
  return { counter, delayed, messages, timers }
}

it("removing a finished timer reads no open timer, even if all are due at the same time", () => {
  const { counter, messages, timers } = setUpTimers(() => 1)
  const finished = { ...timers[0]!, id: "finished", primaryKey: "finished", endedMillis: 1 }
  messages.restore(finished)
  messages.remove(finished)
  assert.strictEqual(counter.reads, 0)
})

it("removing an open timer reads only a few of those that are due at other times", () => {
  const { counter, delayed, messages, timers } = setUpTimers((index) => index + 1)
  const removed = timers[timerCount / 2]!
  messages.remove(removed)
  assert.isBelow(counter.reads, 2 * Math.log2(timerCount))
  assert.lengthOf(delayed, timerCount - 1)
  assert.isFalse(delayed.some(({ id }: { readonly id: string }) => id === removed.id))
})
