/**
 * A lease that a program holds: keys that are deleted when the program has crashed or has lost the connection.
 *
 * ```ts
 * const lease = yield* kv.lease("10 seconds")
 * yield* kv.put("workers/7", address, { lease: lease.id })
 * yield* Lease.whileHeld(lease, work)
 * ```
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import type { Access } from "./internal/Access.ts"
import * as KvError from "./KvError.ts"
import type { LeaseCommand } from "./internal/machine/LeaseCommand.ts"
import { isRevision, type Revision } from "./internal/store/Entry.ts"
import { maxTtlMillis, minTtlMillis } from "./internal/store/Leases.ts"

/** A lease that is renewed in the background. */
export interface Lease {
  /** For the option `lease` of a put. */
  readonly id: Revision
  /** Never succeeds. Fails when the lease has ended, or may end soon because no renewal was confirmed. */
  readonly lost: Effect.Effect<never, KvError.KvError>
}

/** A lease as the store has it. */
export interface LeaseStatus {
  readonly lease: Revision
  readonly ttlMillis: number
  /** The time until the lease ends if it is not renewed. */
  readonly remainingMillis: number
  readonly keys: ReadonlyArray<string>
}

/** The operations of a store on leases, for programs that renew them by themselves. */
export interface LeaseOperations {
  /** Grants a lease of a second to a year, and returns its id. It ends when it is not renewed for so long. */
  readonly grant: (ttl: Duration.Input) => Effect.Effect<Revision, KvError.KvError>
  /** Begins the time of a lease again. */
  readonly renew: (id: Revision) => Effect.Effect<void, KvError.KvError>
  /** Ends a lease, and deletes its keys. */
  readonly revoke: (id: Revision) => Effect.Effect<void, KvError.KvError>
  /** The remaining time and the keys of a lease. Takes an entry of the log, like a write. */
  readonly get: (id: Revision) => Effect.Effect<LeaseStatus, KvError.KvError>
  /** The ids of all leases, the oldest first. Takes an entry of the log, like a write. */
  readonly list: Effect.Effect<ReadonlyArray<Revision>, KvError.KvError>
}

/**
 * The part of its duration for which a program relies on its lease, from when it sent the last confirmed renewal. The store keeps the lease for
 * at least 9/10 (`hasLeaseEnded`). The rest is for the end of what depended on it.
 */
const reliedPart = 0.8

/** The time between two renewals, as a part of the duration. */
const renewalPart = 0.25

/**
 * How long the end of the Scope waits for the end of the lease: long enough for the election of a new leader, or a second if the lease is lost.
 * Without an answer, the lease ends by itself.
 */
const revokeTimeoutMillis = 5000

/** A call without an answer is interrupted after this time, so that a client over HTTP asks another node. */
const attemptTimeoutMillis = 1000

/** `NaN` if it is not a duration. The type allows texts that `Duration` refuses, and `Duration` takes `NaN` as 0. */
const millisOf = (ttl: Duration.Input): number =>
  typeof ttl === "number"
    ? ttl
    : Option.match(Duration.fromInput(ttl), { onNone: () => NaN, onSome: Duration.toMillis })

/** The operations of a store that takes these commands. */
export const operations = (send: Access["write"]): LeaseOperations => {
  const write: Access["write"] = (command, toResult) =>
    "lease" in command && !isRevision(command.lease)
      ? KvError.noRevision(command.lease)
      : send(command, toResult)
  const call = (command: LeaseCommand) =>
    write(command, (reply) =>
      reply._tag === "LeaseDone" ? Effect.succeed(reply.lease) : KvError.fromReply(reply, command)
    )
  return {
    grant: (ttl) => {
      const ttlMillis = Math.ceil(millisOf(ttl))
      return ttlMillis >= minTtlMillis && ttlMillis <= maxTtlMillis
        ? call({ _tag: "LeaseGrant", ttlMillis })
        : Effect.fail(KvError.because(new KvError.LeaseInvalid({ ttlMillis })))
    },
    renew: (lease) => Effect.asVoid(call({ _tag: "LeaseKeepAlive", lease })),
    revoke: (lease) => Effect.asVoid(call({ _tag: "LeaseRevoke", lease })),
    get: (lease) =>
      write({ _tag: "LeaseGet", lease }, (reply, command) => {
        if (reply._tag !== "LeaseStatus") return KvError.fromReply(reply, command)
        const { _tag, ...status } = reply
        return Effect.succeed(status)
      }),
    list: write({ _tag: "LeaseList" }, (reply, command) =>
      reply._tag === "LeaseIds" ? Effect.succeed(reply.leases) : KvError.fromReply(reply, command)
    )
  }
}

/** Grants a lease, renews it in the background, and revokes it when the Scope closes. */
export const hold = Effect.fnUntraced(function* (
  { grant, renew, revoke }: LeaseOperations,
  ttl: Duration.Input
): Effect.fn.Return<Lease, KvError.KvError, Scope.Scope> {
  const ttlMillis = millisOf(ttl)
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  const lost = Deferred.makeUnsafe<never, KvError.KvError>()
  let reliedUntilMillis = 0
  let problem = "no renewal was confirmed in time"

  const granted = Effect.suspend(() => {
    reliedUntilMillis = nowMillis() + reliedPart * ttlMillis
    return grant(ttl)
  }).pipe(
    // A lease whose grant was not confirmed ends by itself.
    Effect.retry({ while: ({ reason }) => reason._tag === "OutcomeUnknown", times: 2 })
  )
  const id = yield* Effect.acquireRelease(Effect.interruptible(granted), (id) =>
    revoke(id).pipe(
      Effect.timeout(attemptTimeoutMillis),
      Effect.retry({
        while: (error) => error._tag === "TimeoutError" || KvError.isTransient(error),
        schedule: Schedule.spaced("100 millis")
      }),
      Effect.timeoutOption(
        Math.min(revokeTimeoutMillis, Math.max(attemptTimeoutMillis, reliedUntilMillis - nowMillis()))
      ),
      Effect.ignore
    )
  )
  const end = (detail: string) =>
    Deferred.doneUnsafe(lost, Exit.fail(KvError.because(new KvError.LeaseLost({ lease: id, detail }))))

  const renewal = Effect.suspend(() => {
    const untilMillis = nowMillis() + reliedPart * ttlMillis
    return Effect.match(renew(id), {
      onSuccess: () => {
        reliedUntilMillis = Math.max(reliedUntilMillis, untilMillis)
      },
      onFailure: (error) => {
        problem = error.message
        if (error.reason._tag === "LeaseNotFound") end(problem)
      }
    })
  })
  // The grant has taken long, for example because of an election, and the first renewal would come too late.
  if (reliedUntilMillis - nowMillis() < 2 * renewalPart * ttlMillis) yield* renewal
  // With a short ttl, slow ones overlap.
  const limited = Effect.timeoutOption(renewal, Math.max(attemptTimeoutMillis, renewalPart * ttlMillis))
  const renewals = Effect.forkChild(limited).pipe(
    Effect.andThen(Effect.sleep(renewalPart * ttlMillis)),
    Effect.forever,
    Effect.delay(renewalPart * ttlMillis)
  )
  const timeout = Effect.suspend(() =>
    Effect.sleep(Math.max(0, Math.ceil(reliedUntilMillis - nowMillis())))
  ).pipe(
    Effect.repeat({ until: () => nowMillis() >= reliedUntilMillis }),
    Effect.andThen(Effect.sync(() => end(problem)))
  )
  yield* Effect.raceAllFirst([renewals, timeout, Effect.exit(Deferred.await(lost))]).pipe(
    Effect.annotateLogs({ fiber: "leaseRenewal" }),
    Effect.forkScoped
  )
  return { id, lost: Deferred.await(lost) }
})

/** Runs an effect, and interrupts it when the lease is lost. Ends when the effect has ended. */
export const whileHeld = <A, E, R>(
  lease: Lease,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E | KvError.KvError, R> =>
  // A race ends before the interrupted effect has ended, and then another program could get a lock too early.
  Effect.acquireUseRelease(
    Effect.forkChild(effect),
    (fiber) => Effect.raceFirst(Fiber.join(fiber), lease.lost),
    Fiber.interrupt
  )
