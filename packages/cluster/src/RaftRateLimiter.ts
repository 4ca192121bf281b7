/**
 * Effect's `RateLimiterStore` on the replicated state machine, so that all processes share the limits.
 *
 * Each request for tokens is a command, and time is that of the log, so the clocks of the processes do not matter.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { RateLimiter } from "effect/persistence"
 * import { ClusterMachine, RaftRateLimiter } from "@effect-raft/cluster"
 *
 * const layer = RateLimiter.layer.pipe(
 *   Layer.provide(RaftRateLimiter.layer),
 *   Layer.provide(ClusterMachine.layerMemory)
 * )
 * ```
 *
 * @since 0.1.0
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import { ClusterMachine } from "./ClusterMachine.ts"
import { limited, toMillis } from "./internal/persistence/Calls.ts"

/**
 * The rate limits of all processes, in the state machine.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<RateLimiter.RateLimiterStore, never, ClusterMachine> = Layer.effect(
  RateLimiter.RateLimiterStore,
  Effect.map(ClusterMachine, (machine) =>
    RateLimiter.RateLimiterStore.of({
      fixedWindow: ({ key, limit, refillRate, tokens }) =>
        call(
          machine.TakeFromWindow({ key, tokens, refillMillis: toMillis(refillRate), limit: limit ?? null })
        ),
      tokenBucket: ({ refillRate, ...options }) =>
        call(machine.TakeFromBucket({ ...options, refillMillis: toMillis(refillRate) })),
      adaptiveConsume: ({ fallbackWindow, key, tokens }) =>
        Effect.map(
          call(machine.TakeAdaptively({ key, tokens, fallbackWindowMillis: toMillis(fallbackWindow) })),
          ({ delayMillis, epoch, phase }) => ({ delay: Duration.millis(delayMillis), epoch, phase })
        ),
      // Only a refusal that says when to try again changes the rate.
      adaptiveFeedback: ({ epoch, key, retryAfter, status, tokens }) =>
        status !== 429 || retryAfter === undefined
          ? Effect.void
          : call(machine.ReportRefusal({ key, epoch, tokens, retryAfterMillis: toMillis(retryAfter) }))
    })
  )
)

const call = <A, E extends Error>(effect: Effect.Effect<A, E>) =>
  Effect.mapError(limited(effect), (cause) => {
    const message = `Cannot ask the cluster for tokens: ${cause.message}`
    return new RateLimiter.RateLimiterError({
      reason: new RateLimiter.RateLimitStoreError({ message, cause })
    })
  })
