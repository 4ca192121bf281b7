/** What the shop does outside its database: the jobs that its commands schedule, and the workflow of a payment. */
import { Context, Effect, Layer, Schedule, Schema } from "effect"
import { Activity, DurableClock, Workflow } from "effect/workflow"
import { ClusterMachine } from "@effect-raft/cluster"
import { Shop } from "./Shop.ts"

/** The payment provider and the mail server. After a crash a call can be repeated, with the same key. */
export class Providers extends Context.Service<
  Providers,
  {
    readonly charge: (orderId: number, idempotencyKey: string) => Effect.Effect<void>
    readonly mail: (orderId: number, idempotencyKey: string) => Effect.Effect<void>
  }
>()("tickets/Providers") {}

/** If its process crashes, another one continues after the last completed step. */
const Payment = Workflow.make("Payment", {
  payload: { orderId: Schema.Int },
  idempotencyKey: ({ orderId }) => `${orderId}`
})

const PaymentLive = Payment.toLayer(
  Effect.fnUntraced(function* ({ orderId }, executionId) {
    const [providers, shop] = [yield* Providers, yield* Shop]
    yield* Activity.make({ name: "charge", execute: providers.charge(orderId, executionId) })
    yield* DurableClock.sleep({ name: "clearing", duration: "1 second", inMemoryThreshold: 0 })
    // The command fails while there is no quorum.
    const settle = shop.Settle({ orderId }).pipe(Effect.retry(Schedule.spaced("1 second")), Effect.orDie)
    yield* Activity.make({ name: "settle", execute: settle })
  })
)

/** The leader runs each job until it has succeeded. */
const Jobs = Shop.layerJobs({
  Pay: (order) => Payment.execute(order, { discard: true }),
  Mail: ({ orderId }, { id }) => Providers.use((providers) => providers.mail(orderId, id))
})

export const App = Layer.merge(PaymentLive, Jobs)

/** Seats and workflows are in one log, so a backup has both at the same moment. */
export const machines = [Shop, ClusterMachine] as const
