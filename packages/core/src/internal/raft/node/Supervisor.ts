/**
 * Runs a node's fibers, and stops the node when its Scope closes (`Kill()` in the labs), or when any of its
 * fibers fails. In both cases every caller is answered first; then the fibers are interrupted and the
 * resources released.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import type { Stop } from "../errors/Reason.ts"
import { InvariantBroken, ShuttingDown } from "../errors/Stops.ts"
import { messageOf } from "../../util/ErrorText.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import type { NodeId } from "../model/NodeId.ts"
import { StorageError, toStorageFailure } from "../ports/RaftStorage.ts"

type Failure = Stop | StorageError

/** `Stopped` is the union of the reasons for which Raft or its application can stop a node. */
export interface Supervisor<Stopped = Stop> {
  /** The Scope of the node's resources and fibers. */
  readonly scope: Scope.Scope
  /** Forks a fiber with this name into the current Scope. If it fails or dies, the node stops. */
  readonly fork: (
    name: string,
    effect: Effect.Effect<unknown, Failure>
  ) => Effect.Effect<Fiber.Fiber<unknown, Failure>, never, Scope.Scope>
  /** Starts a fiber for one request, from code outside a fiber. If it dies, the node stops. */
  readonly runFork: (effect: Effect.Effect<void>) => Fiber.Fiber<void>
  /** Announces an orderly stop. The node keeps running, but ignores a leader that asks it to take over. */
  readonly beginStop: () => void
  readonly isStopping: () => boolean
  /** Why the node has stopped; `undefined` while it runs. */
  readonly stopped: () => Stopped | undefined
  /** Fails when the node has stopped because of a failure. */
  readonly failure: Effect.Effect<never, Stopped>
  /** Fails when the node has stopped for any reason. */
  readonly ended: Effect.Effect<never, Stopped>
  /** Call this once all fibers are forked. `answerAll` runs once, when the node stops. */
  readonly watch: (answerAll: (reason: Stop) => Effect.Effect<void>) => Effect.Effect<void>
}

export const make = Effect.fnUntraced(function* (
  nodeId: NodeId
): Effect.fn.Return<Supervisor, never, Scope.Scope> {
  const parent = yield* Effect.scope
  const fibers = yield* FiberSet.make<unknown, Failure>()
  const scope = yield* Scope.fork(parent)
  const runFork = Effect.runForkWith(yield* Effect.annotateLogs(Effect.context(), { nodeId }))
  const failure = yield* Deferred.make<never, Stop>()
  const ended = yield* Deferred.make<never, Stop>()
  let isStopping = false
  let stopped: Stop | undefined

  const watch: Supervisor["watch"] = Effect.fnUntraced(function* (answerAll) {
    const stop = Effect.fnUntraced(function* (reason: Stop) {
      if (stopped !== undefined) return
      stopped = reason
      const hasFailed = reason._tag !== "ShuttingDown"
      // The failure is logged first, because the process may exit as soon as a call has failed.
      if (hasFailed && reason.failsStart !== true)
        yield* Effect.logError(`Node ${nodeId} stops: ${ErrorText.format(reason)}`)
      yield* answerAll(reason)
      yield* Deferred.fail(ended, reason)
      if (hasFailed) yield* Deferred.fail(failure, reason)
    })
    yield* Scope.addFinalizer(scope, stop(new ShuttingDown()))
    yield* FiberSet.join(fibers).pipe(
      // A failed node closes its connections, so that its peers notice.
      Effect.catchCause((cause) =>
        Effect.uninterruptible(Effect.andThen(stop(reasonOf(cause)), Scope.close(scope, Exit.void)))
      ),
      Effect.annotateLogs({ nodeId }),
      Effect.forkIn(parent, { startImmediately: true })
    )
  })

  return {
    scope,
    fork: (name, effect) =>
      effect.pipe(
        Effect.annotateLogs({ fiber: name, nodeId }),
        Effect.forkScoped({ startImmediately: true }),
        Effect.tap((fiber) => FiberSet.add(fibers, fiber))
      ),
    runFork: (effect) => {
      const fiber = runFork(effect)
      // A request to a stopped node must still get its answer, and a closed set would interrupt it.
      if (stopped === undefined) FiberSet.addUnsafe(fibers, fiber)
      return fiber
    },
    beginStop: () => void (isStopping = true),
    isStopping: () => isStopping,
    stopped: () => stopped,
    failure: Deferred.await(failure),
    ended: Deferred.await(ended),
    watch
  }
})

/**
 * A typed failure becomes the reason for the stop. A defect means that an invariant of this library does not
 * hold.
 */
const reasonOf = (cause: Cause.Cause<Failure>): Stop =>
  Option.match(Cause.findErrorOption(cause), {
    onNone: () => new InvariantBroken({ detail: messageOf(Cause.squash(cause)) }),
    onSome: (error) => (error instanceof StorageError ? toStorageFailure(error) : error)
  })
