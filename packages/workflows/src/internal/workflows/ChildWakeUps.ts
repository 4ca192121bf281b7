/**
 * Spaces the replays of a parent that waits for many children at once.
 *
 * A child that ends sends its parent a _wake-up_, which is Effect's request `resume`. Effect then replays the
 * parent, and the replay asks for every child again. With 100 children, that would be 10,000 requests.
 *
 * So after a wake-up has passed, the following ones are held for a _pause_, and then share a replay. The
 * pause grows with the number of children, as the cost of a replay does. It ends early when the last child
 * has ended, so a parent that only waits for all of its children is not delayed. Signals, timers and
 * interrupts are other requests, and are never held.
 *
 * Nor is the wake-up of a child in a `DurableDeferred.raceAll`. A replay can't tell which branch has ended
 * first, so a deadline that passed during the pause could beat a child that had ended in time.
 *
 * A held wake-up is still stored, and has no reply, so after a crash the next runner delivers it again. What
 * this file knows of the children is only in memory, and only decides when a wake-up passes.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import { Sharding } from "effect/cluster/Sharding"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { clockType } from "../machine/Message.ts"
import { isInSavedRace } from "./Mistakes.ts"

/** Up to this many concurrent children, replays are cheap, and no wake-up is held. */
const maxChildrenWithoutPause = 10

/** So a parent asks for about ten children a second, however many it has. */
const pauseMillisPerChild = 100

const maxPauseMillis = 60_000

/** Held wake-ups take room in the parent's mailbox (4,096 by default), which signals and steps need too. */
const maxHeld = 1000

/** Tracks the children of one workflow, by their execution ids, for as long as that workflow is in memory. */
const makeChildren = () => {
  const running = new Set<string>()
  /** Each replay executes the ended children again, which must not make them count as running. */
  const ended = new Set<string>()
  /** The children in a race. They never count as running, because nobody waits for those that lose. */
  const racing = new Set<string>()
  /** The largest size of `running` since it was last empty. So the end of the last child ends a pause. */
  let peakRunning = 0
  /** When a wake-up last passed, by the monotonic clock; `undefined` before the first. */
  let lastPassedMillis: number | undefined
  /** How many wake-ups are waiting in `awaitPauseEnd`. */
  let heldCount = 0
  /** Never opens. Releasing it lets the wake-ups pass that are held at that moment. */
  const otherPassed = Latch.makeUnsafe()

  /**
   * Holds a wake-up until the current pause has ended. When one wake-up passes, all held ones pass with it.
   */
  const awaitPauseEnd = Effect.gen(function* () {
    const remainingMillis = remainingPauseMillis(yield* Monotonic.currentMillis)
    if (remainingMillis > 0 && heldCount < maxHeld) {
      heldCount++
      yield* Effect.raceAll([Effect.sleep(remainingMillis), otherPassed.await, awaitRetirement])
      heldCount--
    }
    yield* otherPassed.release
    lastPassedMillis = yield* Monotonic.currentMillis
  })

  const remainingPauseMillis = (nowMillis: number): number => {
    if (lastPassedMillis === undefined || peakRunning <= maxChildrenWithoutPause) return 0
    const elapsedMillis = nowMillis - lastPassedMillis
    // If a test's clock stands still, a pause would never end.
    if (elapsedMillis === 0) return 0
    return Math.min(peakRunning * pauseMillisPerChild, maxPauseMillis) - elapsedMillis
  }

  const noteExecuted = (id: string): void => {
    if (ended.has(id)) return
    running.add(id)
    peakRunning = Math.max(peakRunning, running.size)
  }

  const noteEnded = (id: string): void => {
    ended.add(id)
    running.delete(id)
    if (running.size === 0) peakRunning = 0
  }

  const noteRacing = (id: string): void => void racing.add(id)
  const isRacing = (id: string): boolean => racing.has(id)

  return { awaitPauseEnd, noteExecuted, noteEnded, noteRacing, isRacing }
}

type Children = ReturnType<typeof makeChildren>

/** The children of the workflow that the current fiber belongs to; `undefined` outside a workflow. */
const CurrentChildren = Context.Reference<Children | undefined>("@effect-raft/workflows/Children", {
  defaultValue: () => undefined
})

/**
 * Opens when the entity's runner stops or its shard moves. Effect does not export it, so this repeats its
 * key.
 */
const RetirementLatch = Context.Service<Latch.Latch>("effect/cluster/internal/CurrentRetirementLatch")

/**
 * Effect waits for an entity's requests before it gives the entity up, so a held wake-up would delay that.
 */
const awaitRetirement: Effect.Effect<void> = Effect.flatMap(
  Effect.serviceOption(RetirementLatch),
  Option.match({ onNone: () => Effect.never, onSome: (retired) => retired.await })
)

/** The fields of Effect's request `resume` that matter here. */
interface WakeUp {
  readonly childExecutionId?: string
  /** Set if Effect repeats a wake-up, because it had arrived before the child's result was saved. */
  readonly attempt?: number
}

/** The handlers of a workflow's entity that this file wraps. */
interface Handlers {
  readonly run: (request: unknown) => Rpc.WrapperOr<Effect.Effect<unknown>>
  readonly resume: (request: { readonly payload: WakeUp }) => Rpc.WrapperOr<Effect.Effect<unknown>>
}

const withPauses = (handlers: Handlers): Handlers => {
  const children = makeChildren()
  const hold = ({ attempt, childExecutionId }: WakeUp) =>
    Effect.suspend(() => {
      const hasPassedBefore = attempt !== undefined
      if (hasPassedBefore || childExecutionId === undefined) return Effect.void
      children.noteEnded(childExecutionId)
      return children.isRacing(childExecutionId) ? Effect.void : children.awaitPauseEnd
    })
  return {
    ...handlers,
    run: (request) => Rpc.wrapMap(handlers.run(request), Effect.provideService(CurrentChildren, children)),
    resume: (request) =>
      Rpc.wrapMap(handlers.resume(request), (resume) => Effect.andThen(hold(request.payload), resume))
  }
}

/**
 * The `Sharding` for Effect's workflow engine, which registers an entity for each workflow, and one for
 * timers.
 */
export const layerSharding: Layer.Layer<Sharding, never, Sharding> = Layer.effect(
  Sharding,
  Sharding.useSync((inner): Sharding["Service"] => ({
    ...inner,
    registerEntity: (entity, build, options) => {
      if (entity.type === clockType) return inner.registerEntity(entity, build, options)
      // Effect does not export the type of a workflow's handlers.
      const buildWithPauses = Effect.map(build, withPauses as (handlers: unknown) => never)
      return inner.registerEntity(entity, buildWithPauses, options)
    }
  }))
)

/** Wraps the workflow engine, to note which children each workflow waits for. */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    execute: (workflow, options) => {
      const execute = inner.execute(workflow, options)
      return options.discard === true ? execute : trackChild(execute, options.executionId)
    }
  }))
)

const trackChild = <A, E, R>(execute: Effect.Effect<A, E, R>, id: string): Effect.Effect<A, E, R> =>
  Effect.gen(function* () {
    const children = yield* CurrentChildren
    if (children === undefined) return yield* execute
    if (yield* isInSavedRace) children.noteRacing(id)
    else children.noteExecuted(id)
    return yield* Effect.onExit(execute, (exit) =>
      Effect.sync(() => {
        // If the child has not ended, its parent suspends, which interrupts the call.
        const isStillRunning = Exit.isFailure(exit) && Cause.hasInterrupts(exit.cause)
        if (!isStillRunning) children.noteEnded(id)
      })
    )
  })
