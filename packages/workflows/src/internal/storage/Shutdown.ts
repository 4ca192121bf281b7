/**
 * The calls of a runner, which must not keep its process from exiting.
 *
 * While Effect's cluster shuts down it saves replies and releases locks, and retries many of these calls for
 * minutes or forever. If the whole cluster is stopped, there is no quorum for them. So a runner that is
 * shutting down and gets no answer **gives up**: it makes no further call. For the others that is a crash:
 * its locks expire, and its work is replayed.
 */
import { RaftError, specificOf } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Monotonic } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import type { PersistenceError } from "effect/cluster/ClusterError"
import { Abandon } from "effect/cluster/ClusterSchema"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import type * as Message from "effect/cluster/Message"
import * as Reply from "effect/cluster/Reply"
import { Sharding } from "effect/cluster/Sharding"
import type { Snowflake } from "effect/cluster/Snowflake"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Rpc from "effect/rpc/Rpc"
import { CurrentAttempt } from "effect/workflow/Activity"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { isWorkflowType } from "../machine/Message.ts"
import * as StorageCalls from "./StorageCalls.ts"

/** How long it waits for any answer of the state machine: three election timeouts, by default. */
const silenceMillis = 1500

/** How long it waits for the replies of other runners, which may be shutting down too. */
const replyMillis = 1000

const checkMillis = 250

/** The only failure that Effect's workflows neither retry nor take for a result. */
const abandon: Effect.Effect<never> = Effect.withFiber((fiber) => {
  fiber.interruptUnsafe(fiber.id, Abandon.annotation)
  return Effect.interruptible(Effect.never)
})

/**
 * Without these flags a step retries after the interruption, and a workflow that is ending runs its
 * compensations.
 */
const markAbandoned = (context: Context.Context<never>): void => {
  const instance = Context.getOrUndefined(context, WorkflowInstance)
  if (instance === undefined) return
  instance.abandoned = true
  instance.suspended = true
}

const abandonWorkflow = Effect.contextWith((context: Context.Context<never>) => {
  markAbandoned(context)
  return abandon
})

/** Whether a step of a workflow calls an entity. */
const isFromStep = <R extends Rpc.Any>({ context, envelope }: Message.OutgoingRequest<R>): boolean =>
  Context.getOrUndefined(context, CurrentAttempt) !== undefined &&
  !isWorkflowType(envelope.address.entityType)

const abandoned = Exit.failCause(Cause.annotate(Cause.interrupt(), Abandon.annotation))

/** A caller that gets its reply from an entity of this process, without the state machine. */
interface Waiter {
  readonly requestId: Snowflake
  readonly stepContext: Context.Context<never> | undefined
}

export interface CallOptions<A> {
  /** Default: 5 seconds. */
  readonly timeout?: Duration.Input | undefined
  /** The result after the runner has given up. Default: the caller is interrupted. */
  readonly orElse?: Effect.Effect<A>
}

export class Shutdown {
  /** `Sharding.isShutdown`, once {@link watch} has run. */
  private hasBegun: Effect.Effect<boolean> = Effect.succeed(false)
  /** Completes when the node of this process, if it has one, is not connected to a quorum. */
  private quorumLost: Effect.Effect<void> = Effect.never
  private hasGivenUp = false
  /** Abandons the callers that wait for a reply from this process. */
  private abandonWaiting: Effect.Effect<void> = Effect.void
  private answeredMillis = -Infinity
  private repliesUntilMillis: number | undefined

  /** Starts to look out for the shutdown. That is a second step, because `Sharding` needs the storages. */
  readonly watch = Effect.zipWith(Sharding, Effect.serviceOption(RaftNode), (sharding, node) => {
    this.hasBegun = sharding.isShutdown
    if (Option.isSome(node)) this.quorumLost = node.value["~quorumLost"]
  })

  /** Calls the state machine, unless the runner has given up. */
  readonly call = <A, E>(
    effect: Effect.Effect<A, E>,
    { orElse = abandonWorkflow, timeout }: CallOptions<NoInfer<A>> = {}
  ): Effect.Effect<A, PersistenceError> =>
    Effect.suspend(() => {
      if (this.hasGivenUp) return orElse
      const answer = effect.pipe(
        Effect.tap(() => Effect.map(Monotonic.currentMillis, (now) => (this.answeredMillis = now))),
        Effect.tapError((error) => (isOutage(error) ? this.giveUpIfBegun : Effect.void))
      )
      return StorageCalls.call(Effect.raceFirst(answer, this.silence), timeout).pipe(
        Effect.catch((error) => (this.hasGivenUp ? orElse : Effect.fail(error)))
      )
    })

  private readonly giveUpIfBegun = Effect.suspend(() =>
    Effect.flatMap(this.hasBegun, (hasBegun) => {
      if (!hasBegun || this.hasGivenUp) return Effect.void
      this.hasGivenUp = true
      return Effect.logWarning("Shutting down without a quorum: unfinished work will be replayed later").pipe(
        Effect.andThen(this.abandonWaiting),
        Effect.uninterruptible
      )
    })
  )

  /** Waits for the next check, and says whether an answer has become impossible. */
  private readonly awaitCheck = Effect.flatMap(
    Effect.suspend(() => this.hasBegun),
    (hasBegun) =>
      hasBegun
        ? Effect.map(Effect.timeoutOption(this.quorumLost, checkMillis), Option.isSome)
        : Effect.as(Effect.sleep(checkMillis), false)
  )

  /** Fails when the runner gives up. */
  private readonly silence = Effect.flatMap(Monotonic.currentMillis, (sentMillis) =>
    Effect.zip(this.awaitCheck, Monotonic.currentMillis).pipe(
      Effect.flatMap(([isHopeless, nowMillis]) =>
        isHopeless || nowMillis - Math.max(sentMillis, this.answeredMillis) >= silenceMillis
          ? this.giveUpIfBegun
          : Effect.void
      ),
      Effect.repeat({ until: () => this.hasGivenUp }),
      Effect.andThen(Effect.suspend(() => Effect.fail(new Cause.TimeoutError())))
    )
  )

  /**
   * Abandons the calls of entities, which would keep their callers running until `entityTerminationTimeout`.
   */
  abandonWaits(storage: MessageStorage.MessageStorage["Service"]): MessageStorage.MessageStorage["Service"] {
    const isOver = Effect.zipWith(
      Effect.suspend(() => this.hasBegun),
      Monotonic.currentMillis,
      (hasBegun, nowMillis) => {
        if (!hasBegun) return false
        this.repliesUntilMillis ??= nowMillis + replyMillis
        return this.hasGivenUp || nowMillis >= this.repliesUntilMillis
      }
    )
    const lastReply = <R extends Rpc.Any>(request: Message.OutgoingRequest<R>) => {
      if (isFromStep(request)) markAbandoned(request.context)
      const { requestId } = request.envelope
      return new Reply.WithExit<R>({ id: requestId, requestId, exit: abandoned })
    }
    const waiting = new Set<Waiter>()
    this.abandonWaiting = Effect.suspend(() =>
      Effect.forEach(
        Array.from(waiting),
        (waiter) => {
          if (waiter.stepContext !== undefined) markAbandoned(waiter.stepContext)
          return storage.unregisterReplyHandler(waiter.requestId, { interrupt: true })
        },
        { discard: true }
      )
    )
    return {
      ...storage,
      registerReplyHandler: (request) =>
        Effect.suspend(() => {
          if (this.hasGivenUp) return abandonWorkflow
          const isStep = request._tag === "OutgoingRequest" && isFromStep(request)
          const waiter = {
            requestId: request.envelope.requestId,
            stepContext: isStep ? request.context : undefined
          }
          waiting.add(waiter)
          return Effect.ensuring(
            storage.registerReplyHandler(request),
            Effect.sync(() => waiting.delete(waiter))
          )
        }),
      saveRequest: (request) =>
        Effect.tap(storage.saveRequest(request), () =>
          Effect.flatMap(this.hasBegun, (hasBegun) =>
            hasBegun && isFromStep(request) ? abandonWorkflow : Effect.void
          )
        ),
      // These replies are not saved.
      repliesFor: (requests) =>
        Effect.flatMap(isOver, (isOver) =>
          isOver ? Effect.succeed(Array.from(requests, lastReply)) : storage.repliesFor(requests)
        )
    }
  }
}

/** Whether the state machine cannot be reached, for example because the node has failed. */
const isOutage = (error: unknown): boolean =>
  error instanceof RaftError && specificOf(error.reason)._tag !== "CommandTooLarge"
