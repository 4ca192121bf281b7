/**
 * The elements that this process has claimed. It renews the claims, so that no other process gets the
 * elements meanwhile.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import { limited } from "../storage/StorageCalls.ts"
import type { Outcome, SettleRequest } from "./QueueRecords.ts"

/** How long claims last that are not renewed. */
export const ttlMillis = 30_000

/** Ends a claim. After a second it continues in the background, because a shutdown waits for it. */
export type Settle = (outcome: Outcome) => Effect.Effect<void>

export interface QueueClaims {
  /** Renews a claim from now on, until it is settled. */
  readonly add: (claimed: Omit<SettleRequest, "outcome">) => Settle
}

/** Renews claims until the Scope closes. */
export const make = (machine: ClusterMachine["Service"]): Effect.Effect<QueueClaims, never, Scope.Scope> =>
  Effect.gen(function* () {
    const scope = yield* Effect.scope
    const claims = new Set<Omit<SettleRequest, "outcome">>()

    const renew = Effect.suspend(() => {
      const consumers = Array.from(new Set(Array.from(claims, ({ consumer }) => consumer)))
      return consumers.length === 0 ? Effect.void : limited(machine.RenewConsumers({ consumers }))
    })
    yield* renew.pipe(
      Effect.catch((error) => Effect.logWarning("Cannot renew the claims on persisted queues", error)),
      Effect.delay(ttlMillis / 4),
      Effect.forever,
      Effect.annotateLogs({ fiber: "queueClaims" }),
      Effect.forkScoped
    )

    return {
      add: (claimed) => {
        claims.add(claimed)
        return (outcome) =>
          // The claim lasts as long as others of this process, so it must be settled at some time. There are
          // at most as many of these fibers as elements were claimed.
          limited(machine.SettleElement({ ...claimed, outcome }), ttlMillis).pipe(
            Effect.tapError((error) =>
              Effect.logWarning("Cannot settle an element of a persisted queue. Retrying", error)
            ),
            Effect.retry(Schedule.spaced("1 second")),
            Effect.ensuring(Effect.sync(() => claims.delete(claimed))),
            Effect.annotateLogs({ queue: claimed.queue, id: claimed.id }),
            Effect.forkIn(scope),
            Effect.flatMap((fiber) => limited(Fiber.await(fiber), "1 second")),
            Effect.ignore
          )
      }
    }
  })
