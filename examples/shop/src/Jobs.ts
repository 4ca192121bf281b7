/** What the shop does outside its database. The leader runs each job, and retries it with backoff. */
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Shop } from "./Shop.ts"

/** A provider gave no clear answer, so the call may or may not have taken effect. The job is retried. */
export class ProviderError extends Data.TaggedError("ProviderError")<{ readonly message: string }> {}

/**
 * The payment provider and the mail server. A call can be repeated, so send its key as an idempotency key.
 */
export class Providers extends Context.Service<
  Providers,
  {
    /** Whether the provider's list of payments has a successful one with this key. */
    readonly isCharged: (key: string) => Effect.Effect<boolean, ProviderError>
    /**
     * Charges the customer, and stores the key with the payment, for `isCharged`. Return "declined" only if
     * the provider says that it has taken no money, and will take none. Anything unclear is a
     * `ProviderError`.
     */
    readonly charge: (orderId: number, key: string) => Effect.Effect<"paid" | "declined", ProviderError>
    readonly mail: (orderId: number, key: string) => Effect.Effect<void, ProviderError>
  }
>()("tickets/Providers") {}

/** Replace these with real ones. */
export const LoggingProviders = Layer.succeed(Providers, {
  isCharged: () => Effect.succeed(false),
  charge: (orderId, key) => Effect.as(Effect.log(`charges order ${orderId} with key ${key}`), "paid"),
  mail: (orderId, key) => Effect.log(`mails order ${orderId} with key ${key}`)
})

/**
 * An earlier attempt may have charged the customer and lost the reply. Providers forget an idempotency key
 * after about a day, so this first looks for that payment. The charge still needs the key, because the lookup
 * misses an attempt that the provider is still processing.
 */
export const chargeOnce = Effect.fnUntraced(function* (orderId: number, paymentKey: string) {
  const providers = yield* Providers
  if (yield* providers.isCharged(paymentKey)) return "paid"
  return yield* providers.charge(orderId, paymentKey)
})

export const Jobs = Shop.layerJobs({
  Pay: Effect.fnUntraced(function* ({ orderId, paymentKey }) {
    const shop = yield* Shop
    // The job can run again after its order was cancelled, and must not charge for a seat that is gone.
    if (!(yield* shop.IsPaying({ orderId }))) return
    const answer = yield* chargeOnce(orderId, paymentKey)
    if (answer === "paid") yield* shop.Settle({ orderId })
    else yield* shop.Cancel({ orderId })
  }),
  // A job's id is the same in each attempt, so it serves as the mail's idempotency key.
  Mail: ({ orderId }, job) => Providers.use((providers) => providers.mail(orderId, job.id))
})
