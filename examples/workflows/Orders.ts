/** An order that is charged, and then shipped if a manager approves it within two days, or else refunded. */
import { Context, Effect, Option, Schema } from "effect"
import { DurableDeferred, Workflow } from "effect/workflow"
import { Step } from "@effect-raft/workflows"

/** The systems outside the cluster. Each ignores a repeated call with the same order's `key`. */
export class Providers extends Context.Service<
  Providers,
  {
    readonly charge: (key: string) => Effect.Effect<void, Declined | Error>
    /** Pays back only what was charged, and makes the provider refuse later charges with this key. */
    readonly refund: (key: string) => Effect.Effect<void, Error>
    readonly ship: (key: string) => Effect.Effect<void, Error>
  }
>()("app/Providers") {}

export class Declined extends Schema.TaggedError<Declined>()("Declined", {}) {}
export class NotApproved extends Schema.TaggedError<NotApproved>()("NotApproved", {}) {}

export const Approval = DurableDeferred.make("approval", { success: Schema.Boolean })

export const Order = Workflow.make("Order", {
  payload: { key: Schema.String },
  error: Schema.Union([Declined, NotApproved]),
  idempotencyKey: ({ key }) => key
})

export const OrderLive = Order.toLayer(
  Effect.fnUntraced(function* ({ key }) {
    const { charge, refund, ship } = yield* Providers
    yield* Step.make("charge", charge(key), { error: Declined, undo: refund(key) })
    const approval = yield* Step.wait(Approval, { timeout: "2 days" })
    if (!Option.contains(approval, true)) return yield* new NotApproved()
    yield* Step.make("ship", ship(key))
  })
)

export const place = (key: string) => Order.execute({ key }, { discard: true })
export const decide = (key: string, isApproved: boolean) => Step.signal(Order, { key }, Approval, isApproved)
export const cancel = (key: string) => Effect.flatMap(Order.executionId({ key }), (id) => Order.interrupt(id))
