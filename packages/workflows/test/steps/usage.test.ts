/**
 * How `Step` refuses wrong use. The compiler makes the checks of types, so their failures show in the type
 * check, and not when the tests run.
 */
import { assert, expectTypeOf, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Scope } from "effect/Scope"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import * as Step from "../../src/Step.ts"

const Order = Workflow.make("Order", { payload: { id: Schema.String }, idempotencyKey: ({ id }) => id })
const Approval = DurableDeferred.make("approval", { success: Schema.Boolean, error: Schema.String })

const describeDefect = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(Effect.sandbox(effect)), Cause.pretty)

it.each([
  [{ maxAttempts: 1 }, "use a job with maxAttempts: 1"],
  [{ maxAttemps: 3 }, 'Step.make("pay").maxAttemps: unknown option; did you mean maxAttempts?'],
  [{ onFailure: "Cancel" }, "onFailure: unknown option"],
  [{ undo: () => Effect.void }, "expected an Effect"],
  [{ success: { id: Schema.String } }, "expected a Schema"],
  [{ timeout: 30 }, "a bare number means milliseconds"],
  [{ backoff: 0 }, "expected a positive duration"]
])("Step.make refuses the options %o", (options, message) => {
  assert.throws(() => Step.make("pay", Effect.void, options as {}), message)
})

it.effect.each([
  [{ timeout: Infinity }, "use DurableDeferred.await"],
  [{ timeout: "2 dayz" }, 'expected a finite duration such as "2 days"'],
  [{ timeout: new Date(0) }, "expected a finite duration"],
  [{ timeout: 30 }, "a bare number means milliseconds"],
  [{}, "timeout: missing"]
] as const)("Step.wait refuses the options %o", ([options, message]) =>
  Effect.gen(function* () {
    // The options are checked before any service is needed.
    const wait = Step.wait(Approval, options as Step.WaitOptions) as Effect.Effect<unknown, string>
    assert.include(yield* describeDefect(wait), message)
  })
)

it.effect.each([
  { name: "Step.make", code: Step.make("pay", Effect.void) },
  { name: "Step.wait", code: Effect.asVoid(Effect.orDie(Step.wait(Approval, { timeout: "1 day" }))) }
])("$name dies on another engine, and names the right one", ({ code }) =>
  Effect.gen(function* () {
    const app = Order.toLayer(() => code).pipe(Layer.provideMerge(WorkflowEngine.layerMemory))
    const defect = yield* describeDefect(Effect.provide(Order.execute({ id: "a" }), app))
    assert.include(defect, "Provide RaftRunner.layer")
  })
)

class Bank extends Context.Service<Bank, "bank">()("test/Bank") {}
class Ledger extends Context.Service<Ledger, "ledger">()("test/Ledger") {}
class Declined extends Schema.TaggedError<Declined>()("Declined", {}) {}
type InWorkflow = WorkflowEngine.WorkflowEngine | WorkflowEngine.WorkflowInstance

it("a step has the types of its Schemas, and needs the services of its work and its undo", () => {
  const charge: Effect.Effect<number, Declined | Error, Bank | Scope> = Effect.succeed(1)
  const undo: Effect.Effect<string, Error, Ledger | Scope> = Effect.succeed("refunded")

  expectTypeOf(Step.make("pay", charge)).toEqualTypeOf<Effect.Effect<void, never, Bank | InWorkflow>>()
  expectTypeOf(Step.make("pay", charge, { success: Schema.Int, error: Declined, undo })).toEqualTypeOf<
    Effect.Effect<number, Declined, Bank | Ledger | InWorkflow>
  >()
  // @ts-expect-error the value does not match the Schema
  void Step.make("pay", charge, { success: Schema.String })
  // @ts-expect-error the Schema is narrower than the value
  void Step.make("pay", charge, { success: Schema.Literal(1) })
})

it("a wait and a signal have the types of their deferred and their workflow", () => {
  expectTypeOf(Step.wait(Approval, { timeout: "1 day" })).toEqualTypeOf<
    Effect.Effect<Option.Option<boolean>, string, InWorkflow>
  >()
  expectTypeOf(Step.signal(Order, { id: "a" }, Approval, true)).toEqualTypeOf<
    Effect.Effect<void, never, WorkflowEngine.WorkflowEngine>
  >()
  // @ts-expect-error the value does not match the deferred
  void Step.signal(Order, { id: "a" }, Approval, "yes")
  // @ts-expect-error the payload does not match the workflow
  void Step.signal(Order, { id: 1 }, Approval, true)
})
