/**
 * Waits for a condition on a `SubscriptionRef`: the loop around `cond.Wait()` in Go.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"

/**
 * Completes when the value meets the condition. No wake-up is lost: a subscription begins with the current
 * value.
 */
export const until = <A>(
  ref: SubscriptionRef.SubscriptionRef<A>,
  isMet: (value: A) => boolean
): Effect.Effect<void> =>
  Effect.suspend(() =>
    isMet(SubscriptionRef.getUnsafe(ref))
      ? Effect.void
      : SubscriptionRef.changes(ref).pipe(Stream.takeUntil(isMet), Stream.runDrain)
  )
