/**
 * Tests how a session's `SendQueue` counts interrupted commands. The queue limits how many commands are in
 * flight. Further ones wait until they are _admitted_, and count as in flight from then on. The test uses a
 * real queue whose clock stands still, without a session.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import { Deadline } from "../../../src/internal/machines/sessions/Deadline.ts"
import { SendQueue } from "../../../src/internal/machines/sessions/SendQueue.ts"

it.effect("an interrupted command frees capacity for another only if it had been admitted", () =>
  Effect.gen(function* () {
    const queue = new SendQueue({
      timeoutMillis: 1000,
      nowMillis: () => 0,
      runFork: constVoid,
      countRefusals: constVoid
    })
    /** Starts commands until the limit is reached, and returns for how many there was capacity. */
    const useFreeCapacity = () => {
      let started = 0
      while (queue.tryStart()) started += 1
      return started
    }
    const deadline = new Deadline(yield* Clock.Clock, 1000)
    /** Adds a command that has to wait, and that is never answered. Returns its fiber. */
    const enqueue = () =>
      Effect.forkChild(
        queue.enqueue(deadline, () => Effect.never),
        { startImmediately: true }
      )
    useFreeCapacity()

    // This command is interrupted while it is still waiting.
    yield* Fiber.interrupt(yield* enqueue())
    assert.strictEqual(useFreeCapacity(), 0)

    // This one is admitted when an earlier command ends, and is interrupted after that.
    const command = yield* enqueue()
    queue.end(Exit.fail("refused"))
    yield* Fiber.interrupt(command)
    assert.strictEqual(useFreeCapacity(), 1)
  })
)
