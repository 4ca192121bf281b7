/**
 * Keeps a runner's calls of the state machine from delaying the exit of its process. The message storage and
 * the runner storage make all their calls through {@link Shutdown.call}.
 *
 * While Effect's cluster shuts down, it saves replies and releases locks, and it retries many of these calls
 * for minutes or forever. If all nodes are stopped together, there is no quorum to answer them. So a runner
 * that is shutting down and gets no answer _gives up_: it ends its pending calls, and makes no further ones.
 * To the other runners this looks like a crash. Its locks expire, and its work is replayed.
 *
 * Work that is cut short in this way is _abandoned_: interrupted, so that it is neither retried nor stored as
 * a result (see `Abandonment.ts`).
 */
import { RaftError, specificOf } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Monotonic } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import type { PersistenceError } from "effect/cluster/ClusterError"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import { Sharding } from "effect/cluster/Sharding"
import type { Snowflake } from "effect/cluster/Snowflake"
import type * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { abandonCaller, abandonWithReply, isEntityCallOfActivity, markAbandoned } from "./Abandonment.ts"
import * as StorageCalls from "./StorageCalls.ts"

/**
 * A runner that is shutting down gives up when a call is this old, and no other call was answered in that
 * time either. With the default settings, that is three election timeouts.
 */
const maxSilenceMillis = 1500

/**
 * How long callers may wait for replies from other runners during the shutdown. Those may be stopping too.
 */
const replyGraceMillis = 1000

/** How often a pending call checks whether the runner should give up. */
const checkIntervalMillis = 250

/**
 * A caller that expects its reply directly from an entity in this process, and not from the state machine.
 */
interface LocalWaiter {
  readonly requestId: Snowflake
  /** The caller's context if it is an activity, for `markAbandoned`. */
  readonly activityContext: Context.Context<never> | undefined
}

export interface CallOptions<A> {
  /** Default: 5 seconds. */
  readonly timeout?: Duration.Input | undefined
  /** What runs in place of the call once the runner has given up. Default: the caller is abandoned. */
  readonly orElse?: Effect.Effect<A>
}

export class Shutdown {
  /** Whether the shutdown has begun. {@link watch} replaces this with `Sharding.isShutdown`. */
  private hasBegun: Effect.Effect<boolean> = Effect.succeed(false)
  /**
   * Completes when the node of this process is not connected to a quorum. {@link watch} sets it. In a process
   * without a node, it never completes.
   */
  private quorumLost: Effect.Effect<void> = Effect.never
  /** Once this is true, it stays true. */
  private hasGivenUp = false
  /** Abandons each `LocalWaiter` when the runner gives up. {@link abandonWaits} sets it. */
  private abandonLocalWaiters: Effect.Effect<void> = Effect.void
  /** When any call last succeeded, by the monotonic clock. */
  private lastAnswerMillis: number | undefined
  /** When `replyGraceMillis` ends, by the monotonic clock. `checkReplyGrace` sets it. */
  private replyDeadlineMillis: number | undefined

  /**
   * Connects this object to `Sharding` and to the node. The constructor can't do that, because `Sharding` is
   * built after the storages, which need this object.
   */
  readonly watch = Effect.zipWith(Sharding, Effect.serviceOption(RaftNode), (sharding, node) => {
    this.hasBegun = sharding.isShutdown
    if (Option.isSome(node)) this.quorumLost = node.value["~quorumLost"]
  })

  /**
   * Runs a call of the state machine with a timeout. If the runner has given up, or gives up before the
   * answer, it runs `orElse` instead.
   *
   * During the shutdown, any of three things makes the runner give up: a call fails because of an outage, the
   * node has lost its quorum, or there is no answer for `maxSilenceMillis`.
   */
  readonly call = <A, E>(
    effect: Effect.Effect<A, E>,
    { orElse = abandonCaller, timeout }: CallOptions<NoInfer<A>> = {}
  ): Effect.Effect<A, PersistenceError> =>
    Effect.suspend(() => {
      if (this.hasGivenUp) return orElse
      const answer = effect.pipe(
        Effect.tap(() => this.recordAnswer),
        Effect.tapError((error) => (isOutage(error) ? this.giveUpIfShuttingDown : Effect.void))
      )
      return StorageCalls.call(Effect.raceFirst(answer, this.failOnGivingUp), timeout).pipe(
        Effect.catch((error) => (this.hasGivenUp ? orElse : Effect.fail(error)))
      )
    })

  private readonly recordAnswer = Effect.map(Monotonic.currentMillis, (nowMillis) => {
    this.lastAnswerMillis = nowMillis
  })

  /**
   * Runs concurrently with a call, and keeps checking whether the runner should give up. It fails once the
   * runner has given up, also if another call has caused that. `call` replaces the error with `orElse`.
   */
  private readonly failOnGivingUp = Effect.flatMap(Monotonic.currentMillis, (sentMillis) =>
    Effect.zip(this.awaitNextCheck, Monotonic.currentMillis).pipe(
      Effect.flatMap(([isQuorumLost, nowMillis]) => {
        const silenceMillis = nowMillis - Math.max(sentMillis, this.lastAnswerMillis ?? sentMillis)
        return isQuorumLost || silenceMillis >= maxSilenceMillis ? this.giveUpIfShuttingDown : Effect.void
      }),
      Effect.repeat({ until: () => this.hasGivenUp }),
      Effect.andThen(Effect.suspend(() => Effect.fail(new Cause.TimeoutError())))
    )
  )

  /**
   * Waits for `checkIntervalMillis`, and returns `false`. During the shutdown, it returns `true` as soon as
   * the node has lost its quorum.
   */
  private readonly awaitNextCheck = Effect.flatMap(
    Effect.suspend(() => this.hasBegun),
    (hasBegun) =>
      hasBegun
        ? Effect.map(Effect.timeoutOption(this.quorumLost, checkIntervalMillis), Option.isSome)
        : Effect.as(Effect.sleep(checkIntervalMillis), false)
  )

  private readonly giveUpIfShuttingDown = Effect.suspend(() =>
    Effect.flatMap(this.hasBegun, (hasBegun) => {
      if (!hasBegun || this.hasGivenUp) return Effect.void
      this.hasGivenUp = true
      // This runs only once, and inside some call. The waiters must be abandoned even if that call ends now.
      return Effect.logWarning("Shutting down without a quorum: unfinished work will be replayed later").pipe(
        Effect.andThen(this.abandonLocalWaiters),
        Effect.uninterruptible
      )
    })
  )

  /**
   * Returns whether the polling for replies must stop. The first check during the shutdown starts the grace
   * period.
   */
  private readonly checkReplyGrace = Effect.zipWith(
    Effect.suspend(() => this.hasBegun),
    Monotonic.currentMillis,
    (hasBegun, nowMillis) => {
      if (!hasBegun) return false
      this.replyDeadlineMillis ??= nowMillis + replyGraceMillis
      return this.hasGivenUp || nowMillis >= this.replyDeadlineMillis
    }
  )

  /**
   * Wraps the message storage, so that callers that wait for an entity's reply are abandoned during the
   * shutdown. The reply may never come, and they would otherwise keep running until
   * `entityTerminationTimeout`.
   */
  abandonWaits(storage: MessageStorage.MessageStorage["Service"]): MessageStorage.MessageStorage["Service"] {
    const localWaiters = new Set<LocalWaiter>()
    this.abandonLocalWaiters = Effect.suspend(() =>
      Effect.forEach(
        Array.from(localWaiters),
        (waiter) => {
          if (waiter.activityContext !== undefined) markAbandoned(waiter.activityContext)
          return storage.unregisterReplyHandler(waiter.requestId, { interrupt: true })
        },
        { discard: true }
      )
    )
    return {
      ...storage,
      // A caller waits here for an entity in this process. It is abandoned when the runner gives up, because
      // the entity can't save a reply after that.
      registerReplyHandler: (request) =>
        Effect.suspend(() => {
          if (this.hasGivenUp) return abandonCaller
          const isActivity = request._tag === "OutgoingRequest" && isEntityCallOfActivity(request)
          const waiter = {
            requestId: request.envelope.requestId,
            activityContext: isActivity ? request.context : undefined
          }
          localWaiters.add(waiter)
          return Effect.ensuring(
            storage.registerReplyHandler(request),
            Effect.sync(() => localWaiters.delete(waiter))
          )
        }),
      // An activity that calls an entity during the shutdown does not wait at all. It is abandoned as soon as
      // its request is saved.
      saveRequest: (request) =>
        Effect.tap(storage.saveRequest(request), () =>
          Effect.flatMap(this.hasBegun, (hasBegun) =>
            hasBegun && isEntityCallOfActivity(request) ? abandonCaller : Effect.void
          )
        ),
      // Effect polls this for the callers that get their replies through the state machine.
      repliesFor: (requests) =>
        Effect.flatMap(this.checkReplyGrace, (mustStop) =>
          mustStop ? Effect.succeed(Array.from(requests, abandonWithReply)) : storage.repliesFor(requests)
        )
    }
  }
}

/**
 * Whether the error means that the state machine cannot be reached, for example because the node has failed.
 * Every `RaftError` is taken to mean that, except the refusal of a command for its size.
 */
const isOutage = (error: unknown): boolean =>
  error instanceof RaftError && specificOf(error.reason)._tag !== "CommandTooLarge"
