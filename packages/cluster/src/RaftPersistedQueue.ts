/**
 * Effect's `PersistedQueueStore` on the replicated state machine.
 *
 * Delivery is at least once, as with each store of `PersistedQueue`. A process renews its claims. If it dies, its elements are
 * delivered again after 30 seconds, and the attempt counts. Waiting fibers are woken when there is an element for them.
 *
 * All queues together take at most 256 MiB of memory on each node. Above that, `offer` fails. Completed elements count too if the
 * program has chosen their ids, so run `PersistedQueue.layerCleanup`. `FailedElements` of `ClusterMachine` shows the failed ones.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { PersistedQueue } from "effect/persistence"
 * import { ClusterMachine, RaftPersistedQueue } from "@effect-raft/cluster"
 *
 * const layer = PersistedQueue.layer.pipe(
 *   Layer.provide(RaftPersistedQueue.layer),
 *   Layer.provide(ClusterMachine.layerMemory)
 * )
 * ```
 *
 * @since 0.1.0
 */
import { RaftError } from "@effect-raft/core/RaftError"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as RcMap from "effect/RcMap"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "./ClusterMachine.ts"
import { jobId, runKey } from "./internal/machine/Message.ts"
import { MessageTooLarge } from "./internal/machine/MessageError.ts"
import { limited, toMillis } from "./internal/persistence/Calls.ts"
import * as QueueClaims from "./internal/persistence/QueueClaims.ts"
import type { Outcome } from "./internal/persistence/QueueRecords.ts"
import * as QueueTakers from "./internal/persistence/QueueTakers.ts"

const make = Effect.gen(function* () {
  const machine = yield* ClusterMachine
  const claims = yield* QueueClaims.make(machine)
  const queues = yield* RcMap.make({
    lookup: (options: { readonly queue: string; readonly maxAttempts: number }) =>
      QueueTakers.make(machine, claims, options),
    idleTimeToLive: "30 seconds"
  })

  return PersistedQueue.PersistedQueueStore.of({
    offer: ({ deduplicate, delay, element, id, isCustomId, name }) =>
      Effect.flatMap(isJobQueue(name) ? idOfJob(machine, id) : Effect.succeed(id), (id) =>
        machine.OfferElement({
          queue: name,
          id,
          element: JSON.stringify(element) ?? "null",
          isCustomId,
          delayMillis: delay === undefined ? 0 : toMillis(delay),
          untilExecuted: deduplicate === "untilExecuted"
        })
      ).pipe(
        limited,
        Effect.tapError((error) => (isJobQueue(name) ? dieIfTooLarge(error) : Effect.void)),
        Effect.mapError(failed(`Cannot add an element to the queue "${name}"`))
      ),

    take: ({ maxAttempts, name, retryDelay }) =>
      Effect.uninterruptibleMask((restore) =>
        // The numbers of commands must be finite.
        RcMap.get(queues, { queue: name, maxAttempts: Math.min(maxAttempts, Number.MAX_SAFE_INTEGER) }).pipe(
          Effect.flatMap(({ take }) => take(restore)),
          Effect.scoped,
          Effect.tap(({ attempts, settle }) =>
            Effect.addFinalizer((exit) =>
              Effect.flatMap(outcomeOf(exit, attempts, { maxAttempts, retryDelay }), settle)
            )
          ),
          Effect.map(({ attempts, element, id }) => ({
            id,
            attempts,
            element: JSON.parse(element) as unknown
          }))
        )
      ),

    cleanup: ({ failedTimeToLive, timeToLive }) =>
      limited(
        machine.CleanUpQueues({
          completedTtlMillis: toMillis(timeToLive),
          failedTtlMillis: failedTimeToLive === undefined ? null : toMillis(failedTimeToLive)
        })
      ).pipe(Effect.mapError(failed("Cannot remove old elements of the queues")))
  })
})

/**
 * The queues of all processes, in the state machine.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<PersistedQueue.PersistedQueueStore, never, ClusterMachine> = Layer.effect(
  PersistedQueue.PersistedQueueStore,
  make
)

const isJobQueue = (name: string): boolean => name.startsWith("DurableQueue/")

/**
 * `DurableQueue` derives the id of a job from the workflow's execution id. A workflow that runs again after `keepFinished` has
 * the same one, and would wait for ever for a job that counts as done. The id of its request differs from run to run.
 */
const idOfJob = Effect.fnUntraced(function* (machine: ClusterMachine["Service"], id: string) {
  const instance = yield* Effect.serviceOption(WorkflowInstance)
  if (Option.isNone(instance)) return id
  const { executionId, workflow } = instance.value
  const run = yield* machine.RequestWithKey({ primaryKey: runKey(`Workflow/${workflow._tag}`, executionId) })
  return run === null ? id : jobId(id, run)
})

/** `DurableQueue` repeats an offer after every error, for ever. A defect ends the workflow. */
const dieIfTooLarge = (error: unknown): Effect.Effect<void> => {
  if (!(error instanceof RaftError) || error.reason._tag !== "CommandTooLarge") return Effect.void
  const { bytes, maxBytes } = error.reason
  return Effect.die(new MessageTooLarge({ kind: "request", bytes, maxBytes }))
}

type TakeOptions = Parameters<PersistedQueue.PersistedQueueStore["Service"]["take"]>[0]

/** How the work on an element has ended, by the exit of its Scope. */
const outcomeOf = (
  exit: Exit.Exit<unknown, unknown>,
  attempts: number,
  { maxAttempts, retryDelay }: Pick<TakeOptions, "maxAttempts" | "retryDelay">
): Effect.Effect<Outcome> => {
  if (Exit.isSuccess(exit)) return Effect.succeed({ _tag: "Completed" })
  const { cause } = exit
  const isInvalid = PersistedQueue.isDeadLetterCause(cause)
  if (!isInvalid && Cause.hasInterruptsOnly(cause)) return Effect.succeed({ _tag: "Released" })
  if (isInvalid || attempts >= maxAttempts)
    return Effect.succeed({ _tag: "Failed", detail: Cause.pretty(cause).slice(0, 2000) })
  return Effect.map(retryDelay(attempts), (delay) => ({ _tag: "Retry", delayMillis: toMillis(delay) }))
}

const failed =
  (message: string) =>
  (cause: Error): PersistedQueue.PersistedQueueError =>
    new PersistedQueue.PersistedQueueError({ message: `${message}: ${cause.message}`, cause })
