/** Tests background work that names a user, and then starts other work without `Caller.asServer`. */
import { Caller } from "@effect-raft/core"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, identity, Layer, Schema, type Scope } from "effect"
import { Entity } from "effect/cluster"
import { Rpc } from "effect/rpc"
import { Activity, DurableDeferred, DurableQueue, Workflow } from "effect/workflow"
import type { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as Step from "../../src/Step.ts"
import * as Releases from "../support/Releases.ts"
import { byId, drive, nap, Order, provideNode, retry, show, startOrder } from "../support/Releases.ts"

type Code<E = never> = Effect.Effect<unknown, E, Releases.Services | WorkflowInstance | Scope.Scope>

const asBob = Effect.provideService(Caller.Current, Caller.web("bob"))

const Child = Workflow.make("Child", byId)
const Jobs = DurableQueue.make({ name: "jobs", ...byId })
const Till = Entity.make("Till", [Rpc.make("Refund")])
const Approval = DurableDeferred.make("approval")

const startChild = Child.execute({ id: "1" })
const callTill = Effect.flatMap(Till.client, (clientOf) => Effect.orDie(clientOf("1").Refund()))

/** An order that reserves a seat and then runs `code`, all as Bob. The child, the job and the till refund. */
const makeRelease = ({ note, step }: Releases.Releases, code: Code<string>) =>
  Layer.mergeAll(
    Order.toLayer(() =>
      Workflow.withCompensation(step("reserve"), () => step("release")).pipe(
        Effect.andThen(code),
        Effect.asVoid,
        asBob
      )
    ),
    Child.toLayer(() => step("refund")),
    Till.toLayer({ Refund: () => note("refund") }),
    Layer.effectDiscard(
      Effect.forkScoped(Caller.asServer(DurableQueue.makeWorker(Jobs, () => note("refund"))))
    )
  )

/** Expects that the order stops at `call` with nothing else done, and finishes once `call` has `asServer`. */
const expectRefusal = Effect.fnUntraced(function* (
  app: Releases.Releases,
  call: Code,
  around: (call: Code) => Code,
  done: { readonly before: ReadonlyArray<string>; readonly after: ReadonlyArray<string> }
) {
  const stopped = yield* app.during(makeRelease(app, around(call)), Effect.flatMap(startOrder, show))
  const reason: unknown = expect.stringContaining("needs Caller.asServer")
  expect(stopped).toMatchObject({ state: "failed", error: reason })
  expect(app.defects).toContainEqual(reason)
  expect(app.done).toEqual(done.before)

  const { id } = stopped
  const corrected = makeRelease(app, around(Caller.asServer(call)))
  expect(yield* app.during(corrected, Effect.andThen(retry(id), show(id)))).toMatchObject({
    state: "completed"
  })
  expect(app.done).toEqual([...done.before, ...done.after])
}, provideNode)

const savedRace = (...effects: [Code, ...Array<Code>]) =>
  DurableDeferred.raceAll({ name: "race", success: Schema.Unknown, error: Schema.Never, effects })

describe("a workflow that names a user waits for a corrected release", () => {
  const calls: ReadonlyArray<readonly [string, Code, ReadonlyArray<string>]> = [
    ["starts a child", startChild, ["refund"]],
    ["offers a job", DurableQueue.process(Jobs, { id: "1" }), ["refund"]],
    ["calls an entity", callTill, ["refund"]],
    ["signals another workflow", Step.signal(Child, { id: "1" }, Approval, undefined), []]
  ]
  it.effect.each(calls)("if it %s", ([, call, after]) =>
    expectRefusal(Releases.make(), call, identity, { before: ["reserve"], after })
  )

  /** Ways in which code might catch the refusal of `call`, and run `fallBack`. */
  const handlers: ReadonlyArray<readonly [string, (call: Code, fallBack: Code) => Code]> = [
    ["Effect.catchCause", (call, fallBack) => Effect.catchCause(call, () => fallBack)],
    [
      "a forked fiber",
      (call, fallBack) =>
        Effect.flatMap(Effect.forkChild(call), (fiber) =>
          Effect.catchCause(Fiber.join(fiber), () => fallBack)
        )
    ],
    ["a saved race", (call, fallBack) => savedRace(Effect.as(call, "call"), Effect.delay(fallBack, 500))],
    [
      "a race inside an activity",
      (call, fallBack) =>
        Activity.make({ name: "try", execute: Effect.asVoid(Effect.race(call, Effect.delay(fallBack, 500))) })
    ],
    [
      "a step with retries",
      (call, fallBack) =>
        Step.make(
          "try",
          Effect.catchCause(call, () => fallBack),
          { undo: fallBack }
        )
    ]
  ]
  it.effect.each(handlers)("and %s can't catch the refusal", ([, handle]) => {
    const app = Releases.make()
    const around = (call: Code) => handle(call, Effect.as(app.note("fall back"), "fall back"))
    return expectRefusal(app, callTill, around, { before: ["reserve"], after: ["refund"] })
  })

  it.effect("and a step that runs beside the refused call finishes first, but no other starts", () => {
    const app = Releases.make()
    const charge = Activity.make({ name: "charge", execute: Effect.delay(app.note("charge"), 500) })
    const around = (call: Code) =>
      Effect.all([Effect.andThen(charge, Effect.delay(app.step("ship"), 500)), call], { concurrency: 2 })
    return expectRefusal(app, callTill, around, { before: ["reserve", "charge"], after: ["refund", "ship"] })
  })

  it.effect("and a timeout that fires during that step does not complete the workflow", () => {
    const endless = Activity.make({ name: "endless", execute: Effect.never })
    const around = (call: Code) =>
      Effect.timeoutOption(Effect.all([Effect.delay(call, 100), endless], { concurrency: 2 }), 500)
    return expectRefusal(Releases.make(), callTill, around, { before: ["reserve"], after: ["refund"] })
  })

  it.effect("and a refusal inside Effect.onError loses no refund", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const release = (call: Code) =>
        makeRelease(
          app,
          Effect.onError(Effect.fail("sold out"), () => Effect.asVoid(call))
        )
      const id = yield* app.during(release(callTill), startOrder)
      expect(app.done).toEqual(["reserve"])
      yield* app.during(release(Caller.asServer(callTill)), retry(id))
      expect(app.done).toEqual(["reserve", "refund", "release"])
    }).pipe(provideNode)
  )

  it.effect("and so does its interrupt, which then also runs the compensations after the call", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const charge = Workflow.withCompensation(app.step("charge"), () => app.step("pay back"))
      const release = (call: Code) =>
        makeRelease(app, Effect.all([call, charge, DurableDeferred.await(Approval)]))
      const id = yield* app.during(release(Effect.void), startOrder)

      // The next release adds a call between the two steps.
      const waiting = yield* app.during(
        release(callTill),
        Effect.andThen(drive(Order.interrupt(id)), show(id))
      )
      expect(waiting).toMatchObject({ state: "running", isInterrupting: true })
      expect(app.defects).toContainEqual(
        expect.stringContaining("it can't end yet, because a call was refused")
      )
      expect(app.done).toEqual(["reserve", "charge"])

      const ended = yield* app.during(release(Effect.void), Effect.andThen(drive(Effect.void), show(id)))
      expect(ended).toMatchObject({ state: "interrupted" })
      expect(app.done).toEqual(["reserve", "charge", "pay back", "release"])
    }).pipe(provideNode)
  )
})

describe("a workflow that names a user needs no asServer", () => {
  it.effect("for its own steps, sleeps, races and waits", () =>
    Effect.gen(function* () {
      const app = Releases.make()
      const code = Effect.all([
        Step.make("charge", app.note("charge")),
        nap("nap"),
        savedRace(Effect.as(nap("first"), "first"), DurableDeferred.await(Approval)),
        Step.wait(Approval, { timeout: "1 second" })
      ])
      const ended = yield* app.during(makeRelease(app, code), Effect.flatMap(startOrder, show))
      expect(ended).toMatchObject({ state: "completed" })
      expect(app.defects).toEqual([])
    }).pipe(provideNode)
  )

  const finalizers: ReadonlyArray<readonly [string, Code]> = [
    ["a compensation", Workflow.withCompensation(Effect.void, () => callTill)],
    ["the undo of a step", Step.make("charge", Effect.void, { undo: callTill })],
    ["a finalizer of its scope", Effect.addFinalizer(() => callTill)]
  ]
  it.effect.each(finalizers)("in %s", ([, register]) =>
    Effect.gen(function* () {
      const app = Releases.make()
      yield* app.during(makeRelease(app, Effect.andThen(register, Effect.fail("sold out"))), startOrder)
      expect(app.done).toEqual(["reserve", "refund", "release"])
    }).pipe(provideNode)
  )
})

it.effect("an entity that names a user is refused, even if a compensation has called it", () =>
  Effect.gen(function* () {
    const app = Releases.make()
    const tryChild = asBob(startChild).pipe(Effect.catchDefect(() => app.note("refused")))
    const release = Layer.mergeAll(
      Order.toLayer(() =>
        Effect.andThen(
          Workflow.withCompensation(callTill, () => callTill),
          Effect.fail("sold out")
        )
      ),
      Till.toLayer({ Refund: () => tryChild }),
      Child.toLayer(() => app.step("refund"))
    )
    yield* app.during(release, startOrder)
    expect(app.done).toEqual(["refused", "refused"])
  }).pipe(provideNode)
)
