/**
 * One web page of the simulation (see `Run.ts`). `open` runs the real code of a page (`MachineAtoms`) for the
 * state machine of `Rooms.ts`, and returns the actions of a user: posting, mounting and unmounting queries,
 * and loading more of the feed.
 *
 * The page records an _observation_ of all that it shows whenever an atom notifies its listener, a query is
 * mounted or unmounted, or a command resolves. So it also records a wrong state that lasts only from one
 * listener to the next. `Model.ts` checks the observations after the run.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { Cause, Clock, Effect, Exit, Predicate } from "effect"
import { AsyncResult, type Atom, AtomRegistry } from "effect/reactivity"
import type { ApiError } from "../../../src/ApiError.ts"
import * as MachineAtoms from "../../../src/MachineAtoms.ts"
import type { Coverage } from "./Coverage.ts"
import { contract, feedRoom, rankOf, rooms } from "./Rooms.ts"

/**
 * A live query that a page can mount: `Room` for the room with this number, the list `Feed`, or `Version`.
 */
export type Query = number | "feed" | "version"

/**
 * What a page shows for one query:
 *
 * - The ids of the posts in a room or in the feed. An optimistic update appears as the negated id of its
 *   post.
 * - A number, which is the answer of `Version`.
 * - "closed", "denied" or "exception", if the query has failed because of one of the `flags` of `Rooms.ts`.
 * - "nothing", if it is still loading, or if a full server has refused it.
 */
export type Shown = ReadonlyArray<number> | number | "closed" | "denied" | "exception" | "nothing"

export const isPostList = (shown: Shown | undefined): shown is ReadonlyArray<number> =>
  typeof shown === "object"

/** The record of one call of the command `Post`. */
export interface Post {
  readonly id: number
  /** The rooms that it goes to. */
  readonly to: ReadonlyArray<number>
  /** Whether it was sent with an optimistic update. */
  readonly isOptimistic: boolean
  /** Whether its page was closed before it resolved. */
  isAbandoned?: boolean
  /**
   * Set when the command has resolved: its reply, its declared error, or the error with which it has failed.
   */
  result?:
    | { readonly _tag: "Posted"; readonly version: number }
    | { readonly _tag: "Refused"; readonly version: number }
    | ApiError
}

export interface Observation {
  /** The virtual time. */
  readonly millis: number
  /** What each mounted query shows. */
  readonly shown: ReadonlyMap<Query, Shown>
  /**
   * The highest rank (see `rankOf`) that the feed has shown since it was mounted. The feed must have every
   * post up to that rank. It is -1 while the feed is unmounted or has shown no post, and `Infinity` once it
   * has reached the end of the list.
   */
  readonly feedReach: number
  /** Whether the feed is loading again, although it has had rows since it was mounted. */
  readonly isFeedBlank: boolean
  /** The commands that were called, and have not resolved. */
  readonly pending: ReadonlyArray<Post>
  /** The command whose promise has resolved just now. */
  readonly resolved: Post | undefined
}

type Feed = MachineAtoms.List<{ readonly id: number }>
type Result = AsyncResult.AsyncResult<ReadonlyArray<number> | Feed | number, "Closed" | ApiError>

const toShown = (result: Result): Shown => {
  if (AsyncResult.isInitial(result)) return "nothing"
  if (AsyncResult.isSuccess(result))
    return Predicate.hasProperty(result.value, "items")
      ? result.value.items.map(({ id }) => id)
      : result.value
  const error = Cause.squash(result.cause) as "Closed" | ApiError
  if (error === "Closed") return "closed"
  if (error.status === 403) return "denied"
  // A page shows 503 for a query that a full server has refused.
  return error.status === 503 ? "nothing" : "exception"
}

/** How many rows the feed loads at a time. */
const pageSize = 4

/**
 * How often one web page loads more of its feed. Each loaded part is a live query, which slows the run down.
 */
const maxLoads = 4

export interface Options {
  /** Identifies the page in error messages. */
  readonly name: string
  readonly user: string
  /** The names of the servers, in the order in which the page tries them. */
  readonly servers: ReadonlyArray<string>
  /** Returns an id for a new post, which is positive and unique among all pages. */
  readonly nextId: () => number
  readonly rng: Rng
  readonly coverage: Coverage
}

/** Opens a page, without any mounted query. Closing the Scope is like closing its tab. */
export const open = Effect.fnUntraced(function* ({ coverage, name, nextId, rng, servers, user }: Options) {
  const clock = yield* Clock.Clock
  const atoms = MachineAtoms.make(contract, {
    urls: servers.map((server) => `ws://${server}/rooms?user=${user}`)
  })
  const registry = yield* Effect.acquireRelease(Effect.sync(AtomRegistry.make), (acquired) =>
    Effect.sync(() => acquired.dispose())
  )
  const mounted = new Map<Query, { readonly atom: Atom.Atom<Result>; readonly unmount: () => void }>()
  const pending = new Set<Post>()
  /** All commands of this page, in the order of their calls. */
  const posts: Array<Post> = []
  const observations: Array<Observation> = []
  const feed = atoms.list("Feed", { cursor: ({ id }) => rankOf(id), pageSize })({})
  /** See `Observation.feedReach`. Each observation updates it. */
  let feedReach = -1
  let loads = 0
  let isClosed = false

  /** What each mounted query shows now. */
  const read = () => new Map(Array.from(mounted, ([query, { atom }]) => [query, toShown(registry.get(atom))]))

  const readFeed = () => (mounted.has("feed") ? registry.get(feed) : undefined)

  /** Records what the page shows now. `resolved` is the command that has just resolved, if any. */
  const observe = (resolved?: Post): void => {
    const millis = clock.currentTimeMillisUnsafe()
    const result = readFeed()
    if (result === undefined) feedReach = -1
    else if (AsyncResult.isSuccess(result)) {
      const { done, items } = result.value
      feedReach = done ? Infinity : Math.max(feedReach, ...items.map(({ id }) => rankOf(id)))
    }
    const isFeedBlank = feedReach >= 0 && result?._tag === "Initial"
    observations.push({
      millis,
      shown: read(),
      feedReach,
      isFeedBlank,
      pending: Array.from(pending),
      resolved
    })
  }

  const atomOf = (query: Query): Atom.Atom<Result> => {
    if (query === "feed") return feed
    if (query === "version") return atoms.live("Version", {})
    return atoms.live("Room", { room: query })
  }

  const mount = (query: Query): void => {
    if (mounted.size > 0) coverage.count("a query that joins others")
    const atom = atomOf(query)
    // Disposing of the registry still calls its listeners, but the atoms can no longer be read then.
    const onChange = () => (isClosed ? undefined : observe())
    mounted.set(query, { atom, unmount: registry.subscribe(atom, onChange) })
    observe()
  }

  const unmount = (query: Query): void => {
    coverage.count("a query that leaves")
    mounted.get(query)!.unmount()
    mounted.delete(query)
    observe()
  }

  const loadMore = (): void => {
    const result = readFeed()
    if (result?._tag !== "Success" || result.value.done || loads >= maxLoads) return
    loads++
    coverage.count("a further page of a list")
    // Setting the atom of a list loads its next part.
    registry.set(feed, undefined)
  }

  const postPlainly = atoms.command("Post")
  const postOptimistically = atoms.command("Post", ({ id, to }, update) => {
    for (const room of to) update("Room", { room }, (ids) => [...ids, -id])
    if (to.includes(feedRoom)) update("Feed", {}, (rows) => [...rows, { id: -id, text: "" }])
  })

  /** Posts to one room or two, and completes when the command resolves. */
  const post = Effect.callback<void>((resume) => {
    const to = Array.from(new Set([rng.oneOf(rooms), rng.oneOf(rooms)]))
    const call: Post = { id: nextId(), to, isOptimistic: rng.happens(0.8) }
    posts.push(call)
    pending.add(call)
    const send = registry.get(call.isOptimistic ? postOptimistically : postPlainly)
    void send({ id: call.id, to }).then((exit) => {
      call.result = Exit.isSuccess(exit)
        ? { _tag: "Posted", version: exit.value }
        : (Cause.squash(exit.cause) as NonNullable<Post["result"]>)
      pending.delete(call)
      if (!isClosed) observe(call)
      return resume(Effect.void)
    })
  })

  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
      if (pending.size > 0) coverage.count("a reload with pending commands")
      for (const call of pending) call.isAbandoned = true
    })
  )
  registry.mount(atoms.isConnected)
  registry.mount(atoms.pendingCommands)

  return {
    name,
    user,
    posts,
    observations,
    read,
    post,
    /** Makes several posts at once, and completes when all have resolved. */
    burst: Effect.suspend(() => {
      const count = rng.within([3, 12])
      return Effect.replicateEffect(post, count, { concurrency: "unbounded", discard: true })
    }),
    loadMore,
    /** Mounts the query, or unmounts it if it is mounted. */
    toggle: (query: Query) => (mounted.has(query) ? unmount(query) : mount(query)),
    /** Whether the page claims to be up to date: it is connected, and no command or query is waiting. */
    isIdle: () =>
      registry.get(atoms.pendingCommands) === 0 &&
      registry.get(atoms.isConnected) &&
      Array.from(mounted.values()).every(({ atom }) => !registry.get(atom).waiting)
  }
})

export type Page = Effect.Success<ReturnType<typeof open>>
