/**
 * Connects the atoms of a page's live queries and lists with its `View`. A _subscription_ keeps one query or
 * list running, and passes each of its results to the atoms that listen to it.
 *
 * When its last atom leaves, a subscription becomes _unused_, but keeps running for a while, so that its
 * answer is there at once if the user returns. A cached answer would cost the server less. But it would come
 * from an older state of the state machine than the page's other answers, and could contradict them.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import { reuseResult } from "./Reuse.ts"
import type * as View from "./View.ts"

/** How long an unused subscription keeps running. */
export const keepMillis = 10_000

/**
 * How many live queries the unused subscriptions may have together. They count towards the server's limit for
 * a caller, by default 1,024, so they may take only a quarter of that.
 */
const maxUnusedQueries = 256

/** A running live query or list. */
export interface Source {
  readonly answer: View.Answer
  /** What it shows until its first change. */
  readonly first: View.Result
  /** Loads the next page of a list. */
  readonly loadMore?: () => void
  readonly close: () => void
}

type Listener = (result: View.Result) => void
/** Starts a source, which calls `onChange` with each of its later results. */
type Open = (onChange: Listener) => Source

interface Subscription {
  readonly source: Source
  /** The latest result of the source. */
  result: View.Result
  /**
   * One for each atom. There are several if the application has copied the atom, as `Atom.keepAlive` does.
   */
  readonly listeners: Set<Listener>
}

/**
 * Whether a subscription should keep running while it is unused. Only an up-to-date answer is worth that. A
 * _stale_ query, one that the server has stopped updating, would even do harm, because the page shows no new
 * state until the server has answered that query again.
 */
const isWorthKeeping = ({ result, source }: Subscription) =>
  AsyncResult.isSuccess(result) && Array.from(source.answer.queries).every(({ isStale }) => !isStale)

export const make = () => {
  const subscriptions = new Map<string, Subscription>()
  /** The ids of the unused subscriptions, oldest first, each with the timer that will end it. */
  const unused = new Map<string, Fiber.Fiber<void>>()

  const removeFromUnused = (id: string): void => {
    unused.get(id)?.interruptUnsafe()
    unused.delete(id)
  }

  const end = (id: string): void => {
    subscriptions.get(id)?.source.close()
    subscriptions.delete(id)
    removeFromUnused(id)
  }

  /** A list has one query for each of its pages. */
  const countUnusedQueries = () =>
    Array.from(unused.keys()).reduce((sum, id) => sum + subscriptions.get(id)!.source.answer.queries.size, 0)

  const leave = (id: string, listener: Listener): void => {
    const subscription = subscriptions.get(id)
    subscription?.listeners.delete(listener)
    if (subscription === undefined || subscription.listeners.size > 0) return
    if (!isWorthKeeping(subscription)) return end(id)
    const expire = Effect.sync(() => end(id))
    unused.set(id, Effect.runFork(Effect.delay(expire, keepMillis)))
    while (countUnusedQueries() > maxUnusedQueries) {
      const oldestId = unused.keys().next().value!
      end(oldestId)
    }
  }

  const subscribe = (id: string, open: Open): Subscription => {
    const source = open((result) => {
      // The view may still report a result after the subscription has ended.
      if (subscriptions.get(id) !== subscription) return
      subscription.result = reuseResult(subscription.result, result)
      if (subscription.listeners.size === 0 && !isWorthKeeping(subscription)) end(id)
      for (const listener of subscription.listeners) listener(subscription.result)
    })
    const subscription: Subscription = { source, result: source.first, listeners: new Set() }
    subscriptions.set(id, subscription)
    return subscription
  }

  return {
    /**
     * Joins the subscription `id`, and starts it with `open` if it is not running. Returns its current
     * result, and calls `listener` with each later one until `leave`.
     */
    join: (id: string, open: Open, listener: Listener): View.Result => {
      const subscription = subscriptions.get(id) ?? subscribe(id, open)
      removeFromUnused(id)
      subscription.listeners.add(listener)
      return subscription.result
    },
    leave,
    loadMore: (id: string) => subscriptions.get(id)?.source.loadMore?.(),
    /**
     * Called when a slow query has delayed a state. It may well be an unused one: a search that is typed
     * letter by letter leaves a query behind for each letter, and each of them delays all answers of the
     * page.
     */
    endUnused: () => Array.from(unused.keys()).forEach(end),
    close: () => Array.from(subscriptions.keys()).forEach(end)
  }
}
