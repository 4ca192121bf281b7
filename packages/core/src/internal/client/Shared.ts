/**
 * A resource that many fibers use, and that is replaced when it breaks: an `RcRef` with a safe `invalidate`.
 */
import * as Cause from "effect/Cause"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import { fromReason, ShuttingDown } from "../../RaftError.ts"

interface Held<A> {
  readonly value: A
  /** Makes later users get a new resource. It runs once, so that a late caller does not discard the new one. */
  readonly invalidate: Effect.Effect<void>
}

/** Returns an effect that holds the resource for its Scope. It fails with `ShuttingDown` once the owner has closed. */
export const make = Effect.fnUntraced(function* <A, E, R>(
  acquire: Effect.Effect<A, E, R>,
  idleTimeToLive: Duration.Input
) {
  const ref: RcRef.RcRef<Held<A>, E> = yield* RcRef.make({
    idleTimeToLive,
    acquire: Effect.gen(function* () {
      const value = yield* acquire
      return { value, invalidate: Effect.uninterruptible(yield* Effect.cached(RcRef.invalidate(ref))) }
    })
  })
  // A closed `RcRef` interrupts its users.
  return Effect.catchCauseIf(RcRef.get(ref), Cause.hasInterruptsOnly, () =>
    Effect.fail(fromReason(new ShuttingDown()))
  )
})
