/** What the defect of `Workflow.execute` says if the storage fails. Effect's own errors have no message. */
import { OutcomeUnknown, Overloaded, RaftError } from "@effect-raft/core/RaftError"
import { assert } from "@effect/vitest"
import * as Cause from "effect/Cause"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Workflow from "effect/workflow/Workflow"
import { pass, stepTest } from "../support/StepWorld.ts"

const defectOf = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(Effect.sandbox(call)), Cause.squash)

const overloaded = new RaftError({ reason: new Overloaded({ bound: "maxCalls", limit: 8 }) })
const lostReply = new RaftError({ reason: new OutcomeUnknown({ detail: "the leader has changed" }) })

for (const { expected, problem, save } of [
  { problem: "overload", save: Effect.fail(overloaded), expected: /Overloaded: maxCalls.*had no effect/ },
  { problem: "a lost reply", save: Effect.fail(lostReply), expected: /leader has changed.*may still take/ },
  { problem: "a timeout", save: Effect.never, expected: /No answer within 5s.*may still take/ }
]) {
  stepTest(`after ${problem}, the defect names the cause, the outcome and what to do`, function* (world) {
    yield* world.deploy(Effect.void, { SaveRequest: () => save })
    const start = yield* Effect.forkChild(defectOf(world.execute))
    yield* pass("10 seconds")

    const defect = yield* Fiber.join(start)
    assert.instanceOf(defect, PersistenceError)
    assert.match(defect.message, expected)
    assert.include(defect.message, "execute it again with the same idempotency key")
  })
}

stepTest("the defect for a payload that is too large names the limit", function* (world) {
  const Import = Workflow.make("Import", { payload: { text: Schema.String }, idempotencyKey: () => "one" })
  yield* world.deployLayer(Import.toLayer(() => Effect.void))
  // A command may take 1 MiB.
  const defect = yield* defectOf(world.call(Import.execute({ text: "x".repeat(2 ** 20) })))
  assert.instanceOf(defect, Error)
  assert.include(defect.message, "maxCommandBytes")
})
