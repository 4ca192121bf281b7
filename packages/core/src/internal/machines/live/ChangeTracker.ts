/**
 * Knows which runs of live queries a change of the state has outdated. `Computations.ts` caches the results
 * of those runs, and asks here whether they still hold.
 *
 * A computation is _current_ from the end of its run until something that the run has read is written, and is
 * _outdated_ at all other times, including before its first run. The write itself runs nothing. A current
 * computation is of one of two kinds:
 *
 * - It is _tracked_ if the state is a `Structure` with `trackReads`, as a SQL database is. That function
 *   reports when a write changes what the run has read.
 * - It is _untracked_ if it is unknown what the run has read. Then every change outdates it.
 */
import { constVoid } from "effect/Function"
import type * as Latch from "effect/Latch"
import type { Structure } from "../definition/Definition.ts"
import type { Machine } from "../definition/Machine.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"

export interface Options {
  readonly machine: Machine
  readonly applied: AppliedState
  /** Opened after a change of the state if `takeOutdated` has something to return. */
  readonly changed: Latch.Latch
}

/** A `Computation` is only an identity here. The tracker neither reads nor changes it. */
export const make = <Computation>({ applied, changed, machine }: Options) => {
  const { trackReads } = machine.definition.state as Partial<Structure<unknown>>
  // A computation is in at most one of these three.
  /** The tracked computations, each with the function that makes `trackReads` stop. */
  const tracked = new Map<Computation, () => void>()
  /**
   * The untracked computations, each with the value of `changes` at its last run. So counting a change
   * outdates all of them at once, although they stay in this map.
   */
  const untracked = new Map<Computation, number>()
  /** The computations that were invalidated since the last `takeOutdated`, and have not run since. */
  const newlyOutdated = new Set<Computation>()

  /** The last state that `noticeChange` has seen since `start`. */
  let noticed: StateAt<unknown> | undefined
  /** How many changes `noticeChange` has seen. */
  let changes = 0
  /** Undoes the last `start`. */
  let stopListening = constVoid

  const isCurrent = (computation: Computation): boolean =>
    untracked.get(computation) === changes || tracked.has(computation)

  /**
   * Runs an outdated computation on the latest state. It is current afterwards, even if `compute` has thrown.
   * Call `noticeChange` first, or a change from before the run would outdate it later.
   */
  const run = <A>(computation: Computation, compute: (at: StateAt<unknown>) => A): A => {
    const at = applied.current
    try {
      // Until the group runs this binary's version, a query may read a migrated copy of the state, whose
      // reads `trackReads` would not see.
      if (trackReads === undefined || at.version !== machine.version) return compute(at)
      // `trackReads` calls `read` before it returns.
      let value!: A
      const read = (): void => {
        value = compute(at)
      }
      tracked.set(computation, trackReads(at.state, read, makeInvalidate(computation)))
      return value
    } finally {
      // If `trackReads` was not used, or the run has thrown, it is unknown what the run has read.
      if (tracked.has(computation)) untracked.delete(computation)
      else untracked.set(computation, changes)
      newlyOutdated.delete(computation)
    }
  }

  /**
   * The closure that this returns is long-lived. If `run` created it, it would keep the variables of `run` in
   * memory, and with those an old state and an old answer.
   */
  const makeInvalidate = (computation: Computation) => () => invalidate(computation)

  /** Makes a computation outdated, and includes it in the next `takeOutdated`. */
  const invalidate = (computation: Computation): void => {
    const stopTracking = tracked.get(computation)
    stopTracking?.()
    tracked.delete(computation)
    untracked.delete(computation)
    newlyOutdated.add(computation)
  }

  /** If the state has changed, outdates the computations for which `trackReads` will not do so. */
  const noticeChange = (): void => {
    const { current } = applied
    if (noticed === current) return
    // `trackReads` watches one state object, and does not report that another one has taken its place.
    const isReplaced = noticed?.state !== current.state || noticed?.version !== current.version
    noticed = current
    if (isReplaced) for (const computation of tracked.keys()) invalidate(computation)
    changes += 1
  }

  const onChange = (): void => {
    noticeChange()
    if (newlyOutdated.size > 0 || untracked.size > 0) changed.openUnsafe()
  }

  /** Returns the outdated computations, except those that were invalidated before the last call. */
  const takeOutdated = (): ReadonlyArray<Computation> => {
    const taken = Array.from(newlyOutdated)
    newlyOutdated.clear()
    untracked.forEach((changesAtRun, computation) => {
      if (changesAtRun !== changes) taken.push(computation)
    })
    return taken
  }

  /** Removes every trace of a computation that is being dropped. */
  const forget = (computation: Computation): void => {
    invalidate(computation)
    newlyOutdated.delete(computation)
  }

  /** Call this before the first computation runs. Until then, a write costs nothing here. */
  const start = (): void => {
    stopListening = applied.onChange(onChange)
  }

  /** Call this after the last computation was forgotten. */
  const stop = (): void => {
    stopListening()
    // Otherwise this reference would keep an old state in memory.
    noticed = undefined
  }

  return { isCurrent, run, invalidate, noticeChange, takeOutdated, forget, start, stop }
}
