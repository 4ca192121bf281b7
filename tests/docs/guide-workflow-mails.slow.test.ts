/**
 * Runs the order of docs/guides/workflows/write-a-workflow.md that sends a reminder and a receipt. Each mail
 * is a detached workflow, so it can't move the order's deadline, delay its cancellation, or cause a refund.
 */
import { ClusterMachine, RaftRunner, Step } from "@effect-raft/workflows"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { DurableClock, Workflow } from "effect/workflow"
import { Approval, cancel, decide, NotApproved, Order, place } from "../../examples/workflows/Orders.ts"

const payload = { key: Schema.String }
const Reminder = Workflow.make("Reminder", { payload, idempotencyKey: ({ key }) => key })
const Receipt = Workflow.make("Receipt", { payload, idempotencyKey: ({ key }) => key })

const isWaiting = Effect.fnUntraced(function* (key: string) {
  const result = yield* Order.poll(yield* Order.executionId({ key }))
  return Option.exists(result, ({ _tag }) => _tag === "Suspended")
})

/** Orders add their calls to `calls`, and each attempt to send a mail is added to `mails`. */
const makeApp = (mailer: Effect.Effect<void, string> = Effect.void) => {
  const calls: Array<string> = []
  const mails: Array<string> = []
  const record = (call: string) => (key: string) => Effect.sync(() => void calls.push(`${call} ${key}`))
  const charge = record("charge")
  const refund = record("refund")
  // The parcel leaves at once, but the reply takes longer than one `settle`.
  const ship = (key: string) => Effect.andThen(record("ship")(key), Effect.sleep("25 seconds"))
  const mail = (subject: string) =>
    Effect.flatMap(
      Effect.sync(() => mails.push(subject)),
      () => mailer
    )
  const remindIfWaiting = (key: string) => Effect.when(mail("reminder"), isWaiting(key))

  const OrderLive = Order.toLayer(
    Effect.fnUntraced(function* ({ key }) {
      const detached = { discard: true, detached: true } as const
      yield* Step.make("charge", charge(key), { undo: refund(key) })
      yield* Step.make("start reminder", Reminder.execute({ key }, detached))
      const approval = yield* Step.wait(Approval, { timeout: "2 days" })
      if (!Option.contains(approval, true)) return yield* new NotApproved()
      yield* Step.make("ship", Effect.andThen(ship(key), Receipt.execute({ key }, detached)))
    })
  )
  const ReminderLive = Reminder.toLayer(
    Effect.fnUntraced(function* ({ key }) {
      yield* DurableClock.sleep({ name: "first day", duration: "1 day" })
      yield* Step.make("remind", Effect.ignore(remindIfWaiting(key)))
    })
  )
  const ReceiptLive = Receipt.toLayer(() => Step.make("send", mail("receipt")))

  const app = Layer.provideMerge(Layer.mergeAll(OrderLive, ReminderLive, ReceiptLive), RaftRunner.layerMemory)
  return { app, calls, mails }
}

/** Runs the action, and gives the workflows time to react. */
const settle = <A, E, R>(action: Effect.Effect<A, E, R>) =>
  Effect.andThen(action, TestClock.adjust("20 seconds"))

/** Runs the action, and waits until a shipment is over too. */
const finish = <A, E, R>(action: Effect.Effect<A, E, R>) =>
  Effect.andThen(action, TestClock.adjust("1 minute"))

it.effect.each([
  { hours: 2, expected: ["receipt"] },
  { hours: 25, expected: ["reminder", "receipt"] }
])("an order that is approved after $hours hours sends the mails $expected", ({ expected, hours }) =>
  Effect.gen(function* () {
    const { app, calls, mails } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust(`${hours} hours`)
    yield* settle(Effect.void).pipe(Effect.provide(app))
    yield* finish(decide("a", true)).pipe(Effect.provide(app))
    yield* TestClock.adjust("2 days")
    yield* settle(Effect.void).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge a", "ship a"])
    assert.deepEqual(mails, expected)
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect("an approval on day 10 is too late, although no runner was up to send the reminder", () =>
  Effect.gen(function* () {
    const { app, calls } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust("10 days")
    yield* Effect.andThen(settle(Effect.void), finish(decide("a", true))).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge a", "refund a"])
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect.each([
  { fault: "fails", mailer: Effect.fail("down") },
  { fault: "hangs", mailer: Effect.never }
])("a reminder that $fault is attempted once, and doesn't delay a cancellation", ({ mailer }) =>
  Effect.gen(function* () {
    const { app, calls, mails } = makeApp(mailer)
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust("1 day")
    yield* Effect.gen(function* () {
      yield* settle(Effect.void)
      yield* settle(cancel("a"))
      assert.deepEqual(mails, ["reminder"])
      assert.deepEqual(calls, ["charge a", "refund a"])
    }).pipe(Effect.provide(app))
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect.each([
  { state: "works", mailer: Effect.void },
  { state: "fails", mailer: Effect.fail("down") }
])("a cancellation during the last step refunds nothing, if the mailer $state", ({ mailer }) => {
  const { app, calls, mails } = makeApp(mailer)
  return Effect.gen(function* () {
    yield* settle(place("a"))
    yield* settle(decide("a", true))
    assert.isEmpty(mails)
    yield* finish(cancel("a"))
    assert.deepEqual(calls, ["charge a", "ship a"])
    assert.include(mails, "receipt")
  }).pipe(Effect.provide(Layer.provide(app, ClusterMachine.layerMemory)))
})

it.effect("a cancellation and a change of runner during the last step refund nothing", () =>
  Effect.gen(function* () {
    const { app, calls, mails } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* settle(decide("a", true)).pipe(Effect.andThen(cancel("a")), Effect.provide(app))
    yield* finish(Effect.void).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge a", "ship a", "ship a"])
    assert.deepEqual(mails, ["receipt"])
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)
