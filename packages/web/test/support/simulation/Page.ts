/**
 * A simulated user in front of a real page. It records what the page shows, in the listeners of the atoms.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { Cause, Clock, Effect, Exit, Predicate } from "effect"
import { AsyncResult, type Atom, AtomRegistry } from "effect/reactivity"
import type { ApiError } from "../../../src/ApiError.ts"
import * as MachineAtoms from "../../../src/MachineAtoms.ts"
import type { Coverage } from "./Coverage.ts"
import { contract, feedRoom, rankOf, rooms } from "./Rooms.ts"

/** A room, the list `Feed`, or the query `Version`. */
export type Query = number | "feed" | "version"

/**
 * The posts of a room, in which an optimistic update is the negated id of its post; a version; or why there
 * is neither.
 */
export type Shown = ReadonlyArray<number> | number | "closed" | "denied" | "exception" | "nothing"

export interface Post {
  readonly id: number
  readonly to: ReadonlyArray<number>
  readonly isOptimistic: boolean
  /** Whether its page was closed before it resolved. */
  isAbandoned?: boolean
  /** Set when the command has resolved. */
  result?:
    | { readonly _tag: "Posted"; readonly version: number }
    | { readonly _tag: "Refused"; readonly version: number }
    | ApiError
}

export interface Observation {
  readonly millis: number
  readonly shown: ReadonlyMap<Query, Shown>
  /**
   * The highest rank that the feed has shown since it was mounted. The feed must have every post up to that
   * rank.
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

const pageSize = 4

/** Each page of the feed is a query, which makes a run slower. */
const maxLoads = 4

export interface Options {
  readonly name: string
  readonly user: string
  readonly servers: ReadonlyArray<string>
  readonly nextId: () => number
  readonly rng: Rng
  readonly coverage: Coverage
}

export const open = Effect.fnUntraced(function* ({ coverage, name, nextId, rng, servers, user }: Options) {
  const clock = yield* Clock.Clock
  const atoms = MachineAtoms.make(contract, {
    urls: servers.map((server) => `ws://${server}/rooms?user=${user}`)
  })
  const registry = yield* Effect.acquireRelease(Effect.sync(AtomRegistry.make), (made) =>
    Effect.sync(() => made.dispose())
  )
  const mounted = new Map<Query, { readonly atom: Atom.Atom<Result>; readonly unmount: () => void }>()
  const pending = new Set<Post>()
  const posts: Array<Post> = []
  const observations: Array<Observation> = []
  const feed = atoms.list("Feed", { cursor: ({ id }) => rankOf(id), pageSize })({})
  let [feedReach, loads] = [-1, 0]
  let isClosed = false

  const read = () => new Map(Array.from(mounted, ([query, { atom }]) => [query, toShown(registry.get(atom))]))

  const observe = (resolved?: Post): void => {
    const millis = clock.currentTimeMillisUnsafe()
    const result = mounted.has("feed") ? registry.get(feed) : undefined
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

  const mount = (query: Query): void => {
    if (mounted.size > 0) coverage.count("a query that joins others")
    const atom: Atom.Atom<Result> =
      query === "feed"
        ? feed
        : query === "version"
          ? atoms.live("Version", {})
          : atoms.live("Room", { room: query })
    mounted.set(query, { atom, unmount: registry.subscribe(atom, () => observe()) })
    observe()
  }

  const unmount = (query: Query): void => {
    coverage.count("a query that leaves")
    mounted.get(query)!.unmount()
    mounted.delete(query)
    observe()
  }

  const loadMore = (): void => {
    const result = mounted.has("feed") ? registry.get(feed) : undefined
    if (result?._tag !== "Success" || result.value.done || loads++ >= maxLoads) return
    coverage.count("a further page of a list")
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
    const made: Post = { id: nextId(), to, isOptimistic: rng.happens(0.8) }
    posts.push(made)
    pending.add(made)
    const send = registry.get(made.isOptimistic ? postOptimistically : postPlainly)
    void send({ id: made.id, to }).then((exit) => {
      made.result = Exit.isSuccess(exit)
        ? { _tag: "Posted", version: exit.value }
        : (Cause.squash(exit.cause) as NonNullable<Post["result"]>)
      pending.delete(made)
      if (!isClosed) observe(made)
      return resume(Effect.void)
    })
  })

  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
      if (pending.size > 0) coverage.count("a reload with pending commands")
      for (const made of pending) made.isAbandoned = true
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
    toggle: (query: Query) => (mounted.has(query) ? unmount(query) : mount(query)),
    /** Whether the page claims to be up to date. */
    isIdle: () =>
      registry.get(atoms.pendingCommands) === 0 &&
      registry.get(atoms.isConnected) &&
      Array.from(mounted.values()).every(({ atom }) => !registry.get(atom).waiting)
  }
})

export type Page = Effect.Success<ReturnType<typeof open>>
