/** What the shop does outside its database. The leader runs each job, and retries it with backoff. */
import type { PermanentFailure } from "@effect-raft/core/StateMachine"
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Shop } from "./Shop.ts"

export class ProviderError extends Data.TaggedError("ProviderError")<{ readonly message: string }> {}

/** A `ProviderError` is retried. A `PermanentFailure`, as for a declined card, is not. */
type Call = (orderId: number, idempotencyKey: string) => Effect.Effect<void, ProviderError | PermanentFailure>

/** The payment provider and the mail server. After a crash a call can be repeated, with the same key. */
export class Providers extends Context.Service<Providers, { readonly charge: Call; readonly mail: Call }>()(
  "tickets/Providers"
) {}

/** Replace these with real ones. */
export const LoggingProviders = Layer.succeed(Providers, {
  charge: (orderId, key) => Effect.log(`charges order ${orderId} with key ${key}`),
  mail: (orderId, key) => Effect.log(`mails order ${orderId} with key ${key}`)
})

export const Jobs = Shop.layerJobs({
  Pay: Effect.fnUntraced(function* ({ orderId, paymentKey }) {
    const shop = yield* Shop
    // An operator may retry the job of an order that is cancelled.
    if (!(yield* shop.IsPaying({ orderId }))) return
    yield* Providers.use((providers) => providers.charge(orderId, paymentKey))
    yield* shop.Settle({ orderId })
  }),
  Mail: ({ orderId }, job) => Providers.use((providers) => providers.mail(orderId, job.id))
})
