/** The one case in which an interrupt ends a blocked workflow. `unreadable.test.ts` has those that wait. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Step from "../../src/Step.ts"
import { pass, stepTest } from "../support/StepWorld.ts"

stepTest("an interrupt ends a workflow whose step has a result that can't be saved", function* (world) {
  const reserve = Step.make("reserve", Effect.void, { undo: world.note("release") })
  yield* world.start(
    Effect.andThen(reserve, Step.make("count", Effect.succeed(0.5), { success: Schema.Int }))
  )
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "failed")

  yield* world.interrupt
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["release"])
})
