/**
 * Runs a task only while a condition holds, for `FencedSingletons.ts`. The condition is checked before each
 * step of the task's fibers. Once it has been false, the task is _fenced_, and each of its fibers is
 * interrupted before its own next step. Effect would interrupt a child fiber only after its parent's
 * finalizers, and a worker would keep acting meanwhile.
 *
 * The _task's fibers_ are its main fiber, and each child fiber or branch of a race (or timeout) that one of
 * them has started. Other forked fibers, as from `Effect.forkScoped`, end with their Scope. They may belong
 * to a shared service that the task has merely called.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import { Scheduler } from "effect/Scheduler"
import type { Supervisor } from "effect/Supervisor"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/**
 * Runs `task` as long as `isAllowed` returns true, and then interrupts it and succeeds. A task that is only
 * waiting takes no steps, so it is stopped when it wakes.
 */
export const runWhile = Effect.fnUntraced(function* <E, R>(
  task: Effect.Effect<never, E, R>,
  isAllowed: () => boolean
) {
  const fenced = yield* Latch.make(false)
  const fibers = makeTaskFibers()

  const checkFence = (fiber: AnyFiber): Verdict => {
    if (!isAllowed()) fenced.openUnsafe()
    if (fenced.isOpen() && fibers.needsInterrupt(fiber)) {
      fibers.interrupt(fiber)
      return "Interrupted"
    }
    return "Continue"
  }

  const fencedTask = Effect.andThen(fibers.markAsMain, task).pipe(
    Effect.withSupervisor(fibers.supervisor),
    Effect.provideService(Scheduler, checkBeforeEachStep(yield* Scheduler, checkFence))
  )
  // The race interrupts the main fiber even if it is waiting, and another fiber has noticed the fence.
  const race = Effect.raceFirst(fenced.await, fencedTask)
  // The task's interruption can end the race before the latch does.
  const wasFenced = (cause: Cause.Cause<E>) => fenced.isOpen() && Cause.hasInterruptsOnly(cause)
  yield* Effect.catchCauseIf(race, wasFenced, () => Effect.void)
})

type Verdict = "Continue" | "Interrupted"

/**
 * Effect's only hook before each step of a fiber is the `shouldYield` of its Scheduler, which the fibers that
 * it forks inherit. A fiber that is interrupted there must yield, or it would still take that step.
 */
const checkBeforeEachStep = (scheduler: Scheduler, check: (fiber: AnyFiber) => Verdict): Scheduler => ({
  executionMode: scheduler.executionMode,
  makeDispatcher: () => scheduler.makeDispatcher(),
  shouldYield: (fiber) => {
    const verdict = check(fiber)
    return verdict === "Interrupted" || scheduler.shouldYield(fiber)
  }
})

/** Keeps track of the task's fibers. Its `supervisor` must be installed around the task. */
const makeTaskFibers = () => {
  let mainFiber: AnyFiber | undefined
  /** The _owner_ of a child fiber is its parent, and that of a branch is the fiber that runs the race. */
  const owners = new WeakMap<AnyFiber, AnyFiber>()
  /** Each fiber is interrupted only once, and then runs its finalizers as usual. */
  const interrupted = new WeakSet<AnyFiber>()

  const setOwner = (fiber: AnyFiber, owner: AnyFiber): void => {
    // What an interrupted fiber starts is a part of its finalizers, which must be able to finish.
    if (interrupted.has(owner)) return
    if (!owners.has(fiber)) owners.set(fiber, owner)
  }

  const belongsToTask = (fiber: AnyFiber): boolean => {
    if (fiber === mainFiber) return true
    const owner = owners.get(fiber)
    return owner !== undefined && belongsToTask(owner)
  }

  const supervisor: Supervisor = {
    onStart: (fiber, parent) => {
      if (parent !== undefined) setOwner(fiber, parent)
    },
    onBlock: (fiber, blockedOn) => {
      for (const branch of findBranches(blockedOn)) setOwner(branch, fiber)
    },
    onEnd: constVoid,
    onUnblock: constVoid
  }

  return {
    supervisor,
    markAsMain: Effect.map(Effect.fiber, (fiber) => {
      mainFiber = fiber
    }),
    needsInterrupt: (fiber: AnyFiber): boolean => !interrupted.has(fiber) && belongsToTask(fiber),
    interrupt: (fiber: AnyFiber): void => {
      interrupted.add(fiber)
      fiber.interruptUnsafe(fiber.id)
    }
  }
}

/**
 * The branches of a race have no parent. But a race starts them, and then blocks on a `Set` of them (see
 * `Races.ts`). So a branch is recognized, and can be stopped, from its first wait or yield on.
 */
const findBranches = (blockedOn: unknown): ReadonlyArray<AnyFiber> =>
  blockedOn instanceof Set ? [...blockedOn].filter(Fiber.isFiber) : []
