/**
 * A release gives a Schema a new required field, so that it can't decode what the last release has saved. In
 * each test, an order reserves a seat, saves a value, and waits for an approval, which arrives under the bad
 * release. That release is then rolled back.
 */
import { Caller } from "@effect-raft/core"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { Activity, DurableDeferred, DurableQueue, Workflow } from "effect/workflow"
import type { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as Step from "../../src/Step.ts"
import * as Releases from "../support/Releases.ts"
import { byId, drive, nap, Order, provideNode, retry, show, startOrder } from "../support/Releases.ts"

const OldPlan = Schema.Struct({ tool: Schema.String })
const NewPlan = Schema.Struct({ tool: Schema.String, model: Schema.String })
type Plan = Schema.Codec<{ readonly tool: string }>
/** Both Schemas can encode it, but the old one leaves out the model. */
const plan = { tool: "pay", model: "large" }

const Approval = DurableDeferred.make("approval")
const approve = drive(Step.signal(Order, { id: "1" }, Approval, undefined))

/** Code that saves a plan and reads it in each replay, with the other workflows or workers that it needs. */
interface Saving {
  readonly save: Effect.Effect<unknown, never, Releases.Services | WorkflowInstance>
  readonly others?: Layer.Layer<never, never, Releases.Services>
}

const planStep = (Plan: Plan) => Activity.make({ name: "plan", success: Plan, execute: Effect.succeed(plan) })

/** Each kind of saved result, with the words by which the operator is told of it. */
const results: ReadonlyArray<readonly [string, string, (Plan: Plan) => Saving]> = [
  ["a step's success", 'the step "plan"', (Plan) => ({ save: planStep(Plan) })],
  [
    "a step's error",
    'the step "plan"',
    (Plan) => ({
      save: Effect.ignore(Activity.make({ name: "plan", error: Plan, execute: Effect.fail(plan) }))
    })
  ],
  [
    "a step's success in a branch of a race",
    'the step "plan"',
    (Plan) => ({
      save: DurableDeferred.raceAll({
        name: "first",
        success: Schema.Void,
        error: Schema.Never,
        effects: [Effect.andThen(planStep(Plan), DurableDeferred.await(Approval))]
      })
    })
  ],
  [
    "a deferred's value",
    'the value of "plan"',
    (Plan) => {
      const Planned = DurableDeferred.make("plan", { success: Plan })
      const send = Activity.make({ name: "send", execute: Step.signal(Order, { id: "1" }, Planned, plan) })
      return { save: Effect.andThen(send, DurableDeferred.await(Planned)) }
    }
  ],
  [
    "a race's winner",
    'the value of "raceAll/plan"',
    (Plan) => ({
      save: DurableDeferred.raceAll({
        name: "plan",
        success: Plan,
        error: Schema.Never,
        effects: [Effect.succeed<Plan["Type"]>(plan)]
      })
    })
  ],
  [
    "a child's result",
    "the result of the child Planner",
    (Plan) => {
      const Planner = Workflow.make("Planner", { ...byId, success: Plan })
      return { save: Planner.execute({ id: "1" }), others: Planner.toLayer(() => Effect.succeed(plan)) }
    }
  ],
  [
    "the result of a queue's job",
    'the value of "DurableQueue/plans/',
    (Plan) => {
      const Plans = DurableQueue.make({ name: "plans", ...byId, success: Plan })
      const worker = Caller.asServer(DurableQueue.makeWorker(Plans, () => Effect.succeed(plan)))
      return {
        save: DurableQueue.process(Plans, { id: "1" }),
        others: Layer.effectDiscard(Effect.forkScoped(worker))
      }
    }
  ]
]

/** The order falls back on another plan if it can catch a failure of `save`. */
const makeRelease = ({ step }: Releases.Releases, { others = Layer.empty, save }: Saving) =>
  Order.toLayer(
    Effect.fnUntraced(function* () {
      yield* Workflow.withCompensation(step("reserve"), () => step("release"))
      yield* Effect.catchDefect(save, () => step("fall back"))
      yield* DurableDeferred.await(Approval)
      yield* step("pay")
    })
  ).pipe(Layer.merge(others))

describe("a release that can't decode a saved result", () => {
  it.effect.each(results)(
    "%s suspends the workflow, and a retry after the rollback finishes it",
    ([, what, saving]) =>
      Effect.gen(function* () {
        const app = Releases.make()
        const good = makeRelease(app, saving(OldPlan))
        const id = yield* app.during(good, startOrder)

        const stopped = yield* app.during(
          makeRelease(app, saving(NewPlan)),
          Effect.andThen(approve, show(id))
        )
        const reason: unknown = expect.stringContaining(`can't decode ${what}`)
        expect(stopped).toMatchObject({ state: "failed", error: reason })
        expect(app.defects).toEqual([reason])
        expect(app.log.linesAt("Error")).toEqual([expect.stringContaining("model")])

        const retried = yield* app.during(good, Effect.andThen(retry(id), show(id)))
        expect(retried).toMatchObject({ state: "completed" })
        expect(app.done).toEqual(["reserve", "pay"])
      }).pipe(provideNode)
  )

  it.effect("the retry does not repeat a step whose error the workflow has handled", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const decline = Effect.andThen(app.note("charge"), Effect.fail(plan))
      const release = (Plan: Plan) =>
        makeRelease(app, {
          save: Effect.ignore(Activity.make({ name: "charge", error: Plan, execute: decline }))
        })
      const id = yield* app.during(release(OldPlan), startOrder)
      yield* app.during(release(NewPlan), approve)
      yield* app.during(release(OldPlan), retry(id))
      expect(app.done).toEqual(["reserve", "charge", "pay"])
    }).pipe(provideNode)
  )

  it.effect("an interrupt waits for the rollback, and then runs all compensations", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const release = (Plan: Plan) =>
        makeRelease(app, {
          save: Effect.scoped(Workflow.withCompensation(planStep(Plan), () => app.step("cancel plan")))
        })
      const id = yield* app.during(release(OldPlan), startOrder)

      yield* app.during(release(NewPlan), drive(Order.interrupt(id)))
      expect(app.done).toEqual(["reserve"])
      expect(app.defects.at(-1)).toContain(
        `it can't end yet, because this release can't decode the step "plan"`
      )

      const ended = yield* app.during(release(OldPlan), Effect.andThen(drive(Effect.void), show(id)))
      expect(ended).toMatchObject({ state: "interrupted" })
      expect(app.done).toEqual(["reserve", "cancel plan", "release"])
    }).pipe(provideNode)
  )

  it.effect("so does an interrupt that arrives while the suspension waits for another step", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      // It outlasts one `drive`, so it is running when the first release stops, and when the interrupt comes.
      const slowStep = Activity.make({ name: "slow", execute: Effect.sleep("6 seconds") })
      const release = (Plan: Plan) => {
        const planAndCancel = Workflow.withCompensation(planStep(Plan), () => app.step("cancel plan"))
        return makeRelease(app, {
          save: Effect.scoped(Effect.all([slowStep, planAndCancel], { concurrency: 2 }))
        })
      }
      const id = yield* app.during(release(OldPlan), startOrder)

      yield* app.during(release(NewPlan), Effect.andThen(drive(Effect.void), drive(Order.interrupt(id))))
      expect(app.done).toEqual(["reserve"])

      const ended = yield* app.during(release(OldPlan), Effect.andThen(drive(Effect.void), show(id)))
      expect(ended).toMatchObject({ state: "interrupted" })
      expect(app.done).toEqual(["reserve", "cancel plan", "release"])
    }).pipe(provideNode)
  )

  it.effect("a timeout's fallback queues no job while the suspension waits for another step", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const Refunds = DurableQueue.make({ name: "refunds", ...byId })
      const worker = Caller.asServer(DurableQueue.makeWorker(Refunds, () => app.note("refund")))
      // It outlasts the timeout, and one `drive`, so the second release runs it again.
      const slowStep = Activity.make({ name: "slow", execute: Effect.sleep("6 seconds") })
      const release = (Plan: Plan) => {
        const orElse = () => DurableQueue.process(Refunds, { id: "1" })
        const planOrRefund = Effect.timeoutOrElse(planStep(Plan), { duration: "1 second", orElse })
        return makeRelease(app, {
          save: Effect.all([slowStep, planOrRefund], { concurrency: 2 }),
          others: Layer.effectDiscard(Effect.forkScoped(worker))
        })
      }
      const id = yield* app.during(release(OldPlan), startOrder)

      const afterSlowStep = Effect.andThen(drive(Effect.void), drive(Effect.void))
      const stopped = yield* app.during(release(NewPlan), Effect.andThen(afterSlowStep, show(id)))
      expect(stopped).toMatchObject({ state: "failed" })
      expect(app.done).toEqual(["reserve"])
    }).pipe(provideNode)
  )

  const readers: ReadonlyArray<readonly [string, (Plan: Plan) => Saving["save"]]> = [
    ["a compensation", planStep],
    ["a compensation with a timeout", (Plan) => Effect.ignore(Effect.timeout(planStep(Plan), "3 seconds"))]
  ]
  it.effect.each(readers)("%s waits for the rollback, and then finishes", ([, readPlan]) =>
    Effect.gen(function* () {
      const app = Releases.make()
      /** The first release is stopped in the middle of the compensation, while the refund hangs. */
      const release = (Plan: Plan, refund: Effect.Effect<void>) =>
        Order.toLayer(
          Effect.fnUntraced(function* () {
            yield* Workflow.withCompensation(app.step("reserve"), () => app.step("release"))
            yield* Workflow.withCompensation(app.step("charge"), () =>
              Effect.andThen(readPlan(Plan), Activity.make({ name: "refund", execute: refund }))
            )
            return yield* Effect.fail("out of stock")
          })
        )
      const id = yield* app.during(release(OldPlan, Effect.never), startOrder)

      const bad = release(NewPlan, app.note("refund"))
      yield* Releases.whileTimePasses(app.during(bad, Effect.sleep("4 seconds")))
      expect(app.done).toEqual(["reserve", "charge"])
      expect([...new Set(app.defects)]).toEqual([expect.stringContaining(`can't decode the step "plan"`)])

      const good = release(OldPlan, app.note("refund"))
      const ended = yield* app.during(good, Effect.andThen(drive(Effect.void), show(id)))
      expect(ended).toMatchObject({ state: "failed", error: "out of stock" })
      expect(app.done).toEqual(["reserve", "charge", "refund", "release"])
    }).pipe(provideNode)
  )

  it.effect(
    "a compensating workflow waits for the rollback, even if its replay stops before the failure",
    () =>
      Effect.gen(function* () {
        const app = Releases.make()
        const release = (Plan: Plan, undo: Effect.Effect<void>) =>
          Order.toLayer(() =>
            Effect.andThen(
              Step.make("plan", Effect.succeed(plan), { success: Plan, undo }),
              Effect.fail("out of stock")
            )
          )
        const id = yield* app.during(release(OldPlan, Effect.never), startOrder)

        yield* app.during(release(NewPlan, app.note("cancel plan")), drive(Effect.void))
        expect(app.defects.at(-1)).toContain(
          `it can't end yet, because this release can't decode the step "plan"`
        )

        const good = release(OldPlan, app.note("cancel plan"))
        const ended = yield* app.during(good, Effect.andThen(drive(Effect.void), show(id)))
        expect(ended).toMatchObject({ state: "failed", error: "out of stock" })
        expect(app.done).toEqual(["cancel plan"])
      }).pipe(provideNode)
  )
})

it.effect("a child whose payload can't be decoded waits for a retry, and its parent waits for it", () =>
  Effect.gen(function* () {
    const app = Releases.make()
    const Go = DurableDeferred.make("go")
    const makePlanner = (Plan: Plan) =>
      Workflow.make("Planner", { payload: { plan: Plan }, idempotencyKey: () => "1" })
    const release = (Plan: Plan) => {
      const Planner = makePlanner(Plan)
      return makeRelease(app, {
        // The approval replays the parent while its child is stopped.
        save: Effect.all([Planner.execute({ plan }), DurableDeferred.await(Approval)], { concurrency: 2 }),
        others: Planner.toLayer(() => DurableDeferred.await(Go))
      })
    }
    const id = yield* app.during(release(OldPlan), startOrder)

    const childId = yield* app.during(
      release(NewPlan),
      Effect.gen(function* () {
        const Planner = makePlanner(NewPlan)
        const childId = yield* Planner.executionId({ plan })
        yield* drive(Step.signal(Planner, { plan }, Go, undefined))
        yield* approve
        const reason: unknown = expect.stringContaining("can't decode the payload")
        expect(yield* show(childId)).toMatchObject({ state: "failed", error: reason })
        expect(yield* show(id)).toMatchObject({ state: "suspended" })
        expect(app.defects).toEqual([reason])
        return childId
      })
    )

    const retried = yield* app.during(release(OldPlan), Effect.andThen(retry(childId), show(id)))
    expect(retried).toMatchObject({ state: "completed" })
    expect(app.done).toEqual(["reserve", "pay"])
  }).pipe(provideNode)
)

it.effect("a child that dies of a SchemaError of its own fails its parent as usual", () =>
  Effect.gen(function* () {
    const app = Releases.make()
    const Parser = Workflow.make("Parser", byId)
    const parse = Effect.asVoid(Effect.orDie(Schema.decodeUnknownEffect(Schema.Int)("<html>")))
    const save = Effect.andThen(Parser.execute({ id: "1" }), nap("never reached"))
    yield* app.during(makeRelease(app, { save, others: Parser.toLayer(() => parse) }), startOrder)
    expect(app.done).toEqual(["reserve", "fall back"])
  }).pipe(provideNode)
)
