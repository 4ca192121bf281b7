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
    const fill = () => {
      let started = 0
      while (queue.tryStart()) started += 1
      return started
    }
    const deadline = new Deadline(yield* Clock.Clock, 1000)
    const enqueue = () =>
      Effect.forkChild(
        queue.enqueue(deadline, () => Effect.never),
        { startImmediately: true }
      )
    fill()

    yield* Fiber.interrupt(yield* enqueue())
    assert.strictEqual(fill(), 0)

    const command = yield* enqueue()
    queue.end(Exit.fail("refused"))
    yield* Fiber.interrupt(command)
    assert.strictEqual(fill(), 1)
  })
)
