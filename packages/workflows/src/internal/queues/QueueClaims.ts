/**
 * Keeps this process's claims on the elements of persisted queues alive, and reports how their processing has
 * ended. `RaftPersistedQueue` makes one instance for all queues, and `QueueTakers` adds the claims to it.
 *
 * A _claim_ reserves an element for a _consumer_, which is the name under which a process takes elements from
 * a queue. The consumer _settles_ the claim by reporting an outcome, such as success or failure. Each
 * consumer has one lease for all of its claims. If the process dies, or can't renew the lease in time, the
 * state machine gives the elements to other consumers (see `Queues`).
 *
 * Failed calls are logged and repeated until the Scope closes.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import { limited } from "../storage/StorageCalls.ts"
import type { Outcome, SettleRequest } from "./QueueRecords.ts"

/** How long a consumer's lease lasts after it was last renewed. */
export const ttlMillis = 30_000

/** Several renewals fit into a lease, so that it survives a failed one. */
const renewalIntervalMillis = ttlMillis / 4

/** Identifies an element, and the claim under which this process holds it. */
type ClaimedElement = Omit<SettleRequest, "outcome">

/**
 * Settles a claim. It waits at most one second for the state machine, and then continues in the background.
 * It is called in finalizers, so a longer wait would hold up a shutdown while the cluster is unavailable.
 */
export type Settle = (outcome: Outcome) => Effect.Effect<void>

export interface QueueClaims {
  /** Keeps a claim alive from now on, until the returned function has settled it. */
  readonly add: (claimed: ClaimedElement) => Settle
}

/** Starts a fiber that renews the leases until the Scope closes. */
export const make = (machine: ClusterMachine["Service"]): Effect.Effect<QueueClaims, never, Scope.Scope> =>
  Effect.gen(function* () {
    const scope = yield* Effect.scope
    /** The claims whose outcome the state machine has not yet acknowledged. */
    const unsettled = new Set<ClaimedElement>()

    const renewLeases = Effect.suspend(() => {
      const consumers = Array.from(new Set(Array.from(unsettled, ({ consumer }) => consumer)))
      return consumers.length === 0 ? Effect.void : limited(machine.RenewConsumers({ consumers }))
    })
    yield* renewLeases.pipe(
      Effect.catch((error) => Effect.logWarning("Cannot renew the claims on persisted queues", error)),
      Effect.delay(renewalIntervalMillis),
      Effect.forever,
      Effect.annotateLogs({ fiber: "queueClaims" }),
      Effect.forkScoped
    )

    /**
     * Sends the outcome until the state machine has acknowledged it. It must not give up, because a claim
     * does not expire by itself: as long as the consumer renews its lease for other elements, this one would
     * stay claimed too.
     */
    const reportOutcome = (claimed: ClaimedElement, outcome: Outcome) =>
      limited(machine.SettleElement({ ...claimed, outcome }), ttlMillis).pipe(
        Effect.tapError((error) =>
          Effect.logWarning("Cannot settle an element of a persisted queue. Retrying", error)
        ),
        Effect.retry(Schedule.spaced("1 second")),
        Effect.ensuring(Effect.sync(() => unsettled.delete(claimed))),
        Effect.annotateLogs({ queue: claimed.queue, id: claimed.id })
      )

    /**
     * Implements {@link Settle}. The background fibers can't pile up during an outage, because there is at
     * most one for each element that was claimed.
     */
    const settle = (claimed: ClaimedElement, outcome: Outcome): Effect.Effect<void> =>
      reportOutcome(claimed, outcome).pipe(
        Effect.forkIn(scope),
        Effect.flatMap((fiber) => limited(Fiber.await(fiber), "1 second")),
        Effect.ignore
      )

    return {
      add: (claimed) => {
        unsettled.add(claimed)
        return (outcome) => settle(claimed, outcome)
      }
    }
  })
