/**
 * Runs effects one at a time, in round-robin order between their sources. A source is a path, such as an
 * address and a user name: addresses take turns, and so do the names of one address. So a source that keeps
 * the queue full delays mostly itself.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"

export type Source = readonly [string, string]

interface Waiter<E> {
  readonly source: Source
  readonly admitted: Deferred.Deferred<void, E>
}

/** The waiters whose sources have a common prefix. */
class Group<E> {
  /** In the order of their arrival. */
  readonly waiters = new Set<Waiter<E>>()
  /** By the next part of the source, in the order in which they are served. */
  private readonly children = new Map<string, Group<E>>()

  add(waiter: Waiter<E>, depth = 0): void {
    this.waiters.add(waiter)
    const key = waiter.source[depth]
    if (key === undefined) return
    const child = this.children.get(key) ?? new Group<E>()
    this.children.set(key, child)
    child.add(waiter, depth + 1)
  }

  delete(waiter: Waiter<E>, depth = 0): void {
    const key = waiter.source[depth]
    if (!this.waiters.delete(waiter) || key === undefined) return
    const child = this.children.get(key)!
    child.delete(waiter, depth + 1)
    if (child.waiters.size === 0) this.children.delete(key)
  }

  /** Returns the next waiter, and moves its groups to the back. */
  rotate(): Waiter<E> | undefined {
    const [first] = this.children
    if (first === undefined) return this.waiters.values().next().value
    const [key, child] = first
    this.children.delete(key)
    this.children.set(key, child)
    return child.rotate()
  }

  /** The newest waiter of the largest group. */
  findExcess(): Waiter<E> {
    let largest: Group<E> | undefined
    for (const child of this.children.values())
      if (child.waiters.size >= (largest?.waiters.size ?? 0)) largest = child
    return largest?.findExcess() ?? Array.from(this.waiters).at(-1)!
  }
}

/** If more than `capacity` effects wait, the newest of the source with the most fails with `overflow`. */
export const make = <E>(capacity: number, overflow: Effect.Effect<never, E>) => {
  const queue = new Group<E>()
  let running: Waiter<E> | undefined

  const wake = (waiter: Waiter<E>, result: Effect.Effect<void, E>): void => {
    queue.delete(waiter)
    Deferred.doneUnsafe(waiter.admitted, result)
  }
  const runNext = (): void => {
    running = queue.rotate()
    if (running !== undefined) wake(running, Effect.void)
  }
  const enter = (source: Source): Waiter<E> => {
    const waiter = { source, admitted: Deferred.makeUnsafe<void, E>() }
    queue.add(waiter)
    if (running === undefined) runNext()
    else if (queue.waiters.size > capacity) wake(queue.findExcess(), overflow)
    return waiter
  }

  return <A>(source: Source, effect: Effect.Effect<A>): Effect.Effect<A, E> =>
    Effect.acquireUseRelease(
      Effect.sync(() => enter(source)),
      ({ admitted }) => Effect.andThen(Deferred.await(admitted), effect),
      (waiter) => Effect.sync(() => (waiter === running ? runNext() : queue.delete(waiter)))
    )
}
