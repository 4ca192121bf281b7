/**
 * The cases in which a blocked workflow need not wait for a release. `unreadable.slow.test.ts` has the
 * others.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Workflow from "effect/workflow/Workflow"
import { RaftWorkflows } from "../../src/RaftWorkflows.ts"
import * as Step from "../../src/Step.ts"
import * as Releases from "../support/Releases.ts"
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

it.effect.each([{ force: true }, { fromStart: true }])(
  "a workflow that has compensated, and is blocked after a retry with %j, suspends and can be retried again",
  (options) =>
    Effect.gen(function* () {
      const { done, during, note } = Releases.make()
      const release = Releases.Order.toLayer(
        Effect.fnUntraced(function* () {
          const isFirstExecution = done.length === 0
          yield* Workflow.withCompensation(Effect.void, () => note("release"))
          if (isFirstExecution) return yield* Effect.fail("declined")
          // This result can't be saved, which blocks the workflow.
          yield* Step.make("count", Effect.succeed(0.5), { success: Schema.Int })
        })
      )
      const retryAtOnce = Effect.gen(function* () {
        const id = yield* Releases.startOrder
        yield* Releases.drive(RaftWorkflows.use(({ retry }) => retry(id, options)))
        assert.deepEqual(done, ["release"])
        assert.strictEqual((yield* Releases.show(id)).state, "failed")
        yield* Releases.retry(id)
      })
      yield* Releases.whileTimePasses(during(release, retryAtOnce))
    }).pipe(Releases.provideNode)
)
