/**
 * Connects the atoms of live queries with the view. An answer whose atom is no longer used stays subscribed
 * for a while, so that it is there when the user returns. A cached copy would cost the server less, but would
 * not belong to the state of the other answers.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import { reuseResult } from "./Reuse.ts"
import type * as View from "./View.ts"

export const keepMillis = 10_000

/**
 * The queries of unused answers count towards the server's limits, so they may take only a quarter of the
 * 1,024 of a page.
 */
const maxUnusedQueries = 256

/** A live query or a list. */
export interface Source {
  readonly answer: View.Answer
  readonly first: View.Result
  readonly loadMore?: () => void
  readonly close: () => void
}

type Listener = (result: View.Result) => void
type Open = (onChange: Listener) => Source

interface Subscription {
  readonly source: Source
  result: View.Result
  /** There are several if the application has made copies of the atom, as with `Atom.keepAlive`. */
  readonly listeners: Set<Listener>
}

/**
 * An error or a stale answer is not worth keeping, and its query would hold up the next state of all the
 * others.
 */
const isCurrent = ({ result, source }: Subscription) =>
  AsyncResult.isSuccess(result) && Array.from(source.answer.queries).every(({ isStale }) => !isStale)

export const make = () => {
  const subscriptions = new Map<string, Subscription>()
  /** The subscriptions whose atoms were left, oldest first, each with the timer that ends it. */
  const unused = new Map<string, Fiber.Fiber<void>>()

  const stopTimer = (id: string): void => {
    unused.get(id)?.interruptUnsafe()
    unused.delete(id)
  }

  const end = (id: string): void => {
    subscriptions.get(id)?.source.close()
    subscriptions.delete(id)
    stopTimer(id)
  }

  const countUnused = () =>
    Array.from(unused.keys()).reduce((sum, id) => sum + subscriptions.get(id)!.source.answer.queries.size, 0)

  const leave = (id: string, listener: Listener): void => {
    const subscription = subscriptions.get(id)
    subscription?.listeners.delete(listener)
    if (subscription === undefined || subscription.listeners.size > 0) return
    if (!isCurrent(subscription)) return end(id)
    unused.set(
      id,
      Effect.runFork(
        Effect.delay(
          Effect.sync(() => end(id)),
          keepMillis
        )
      )
    )
    while (countUnused() > maxUnusedQueries) end(unused.keys().next().value!)
  }

  const subscribe = (id: string, open: Open): Subscription => {
    const source = open((result) => {
      if (subscriptions.get(id) !== subscription) return
      subscription.result = reuseResult(subscription.result, result)
      if (subscription.listeners.size === 0 && !isCurrent(subscription)) end(id)
      for (const listener of subscription.listeners) listener(subscription.result)
    })
    const subscription: Subscription = { source, result: source.first, listeners: new Set() }
    subscriptions.set(id, subscription)
    return subscription
  }

  return {
    /** `id` names an atom. Returns what it shows now, and calls `listener` with each change until `leave`. */
    join: (id: string, open: Open, listener: Listener): View.Result => {
      const subscription = subscriptions.get(id) ?? subscribe(id, open)
      stopTimer(id)
      subscription.listeners.add(listener)
      return subscription.result
    },
    leave,
    loadMore: (id: string) => subscriptions.get(id)?.source.loadMore?.(),
    /**
     * A search that was typed letter by letter has left slow queries behind, each of which holds the page
     * back.
     */
    endUnused: () => Array.from(unused.keys()).forEach(end),
    close: () => Array.from(subscriptions.keys()).forEach(end)
  }
}
