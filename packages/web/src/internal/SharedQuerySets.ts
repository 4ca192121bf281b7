/**
 * The subscriber's end of query sets, for a web server: one set for each page, at the node of this process or
 * at a cluster. It remembers the queries and the keys, so that a set can be opened again after its node has
 * failed. All sets share the decoding and rendering of equal answers.
 */
import { fromReason, type RaftError } from "@effect-raft/core/RaftError"
import { Answers, keyPattern, QuerySet } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { share } from "./SharedAnswers.ts"

/** The new result of the query that was added with `label`. */
export interface Result<Label, A> {
  readonly label: Label
  /** Decodes and renders the answer when it is run. It fails with a declared error or a `RaftError`. */
  readonly answer: Effect.Effect<A, unknown>
  /** The query has left the set, because of a limit or an exception. */
  readonly hasEnded: boolean
}

/** See `Transition`. */
export interface State<Label, A> extends Omit<QuerySet.Transition, "results"> {
  /**
   * The set was reopened, so earlier results no longer belong to the state. Each query gets a new one, now or
   * later.
   */
  readonly isFirst: boolean
  readonly results: ReadonlyArray<Result<Label, A>>
}

export interface SharedQuerySet<Label, A> {
  /**
   * Adds a query until the Scope closes. It is a defect if the application has replaced the query's method.
   */
  readonly add: (name: string, payload: object, label: Label) => Effect.Effect<void, RaftError, Scope.Scope>
  /**
   * Call it before the command with this key is sent. Then no state includes that command without saying so.
   */
  readonly watchKey: (key: string) => void
  /** Watches only these keys. Call it only while the set is not open. */
  readonly replaceKeys: (keys: ReadonlyArray<string>) => void
  /**
   * Opens the set for `Caller.Current`. Only one such stream may run at a time. A slow consumer skips states.
   */
  readonly states: (after: number) => Stream.Stream<State<Label, A>, RaftError>
}

interface Query<Label, A> {
  readonly label: Label
  readonly query: Uint8Array
  readonly render: (answer: Uint8Array) => Effect.Effect<A, unknown>
}

const toResult = <Label, A>(
  { label, render }: Query<Label, A>,
  result: QuerySet.QueryResult
): Result<Label, A> =>
  result instanceof Uint8Array
    ? { label, answer: Effect.suspend(() => render(result)), hasEnded: false }
    : { label, answer: Effect.fail(fromReason(result.reason)), hasEnded: result.hasEnded }

/**
 * Succeeds when a node accepts the client that has these queries. It opens an empty set, which costs the node
 * no query.
 */
export const probe = (queries: ReadonlyArray<Answers.Changes>): Effect.Effect<void, RaftError> => {
  const channel = queries.map((changes) => share(changes, constVoid)).find(Boolean)?.channel
  if (channel === undefined || channel.local !== undefined) return Effect.void
  return Effect.flatMap(Latch.make(), (opened) => {
    const set = Answers.followSet(channel, { after: 0, onOpen: () => opened.openUnsafe() })
    return Effect.raceFirst(opened.await, Stream.runDrain(set))
  })
}

/**
 * Takes the queries of one machine's service by their names, and returns a function that makes an empty set.
 */
export const make = <A>(
  methods: Readonly<
    Record<string, { readonly changes: Answers.Changes; readonly render: (answer: unknown) => A }>
  >
) => {
  const shared = new Map(
    Object.entries(methods).map(([name, { changes, render }]) => [name, share(changes, render)])
  )
  const channel = Array.from(shared.values()).find((query) => query !== undefined)?.channel

  const follow = (options: QuerySet.OpenOptions): Stream.Stream<QuerySet.Transition, RaftError> =>
    channel === undefined ? Stream.never : Answers.followSet(channel, options)

  return <Label>(): SharedQuerySet<Label, A> => {
    const queries = new Map<number, Query<Label, A>>()
    let lastId = 0
    /** The keys that no state has reported yet, oldest first. */
    const watchedKeys = new Set<string>()
    /** Changes the set at its node, while it is open. */
    let change: ((change: QuerySet.SetChange) => void) | undefined

    const add = Effect.fnUntraced(function* (name: string, payload: object, label: Label) {
      const method = shared.get(name)
      if (method === undefined || method.channel !== channel)
        return yield* Effect.die(
          new Error(
            `a page's live queries are answered together by the machine, so ${name}.changes must be the machine's own method, not a replacement`
          )
        )
      const query = { ...(yield* method.join(payload)), label }
      const id = ++lastId
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => {
          queries.delete(id)
          change?.({ _tag: "Remove", id })
        })
      )
      queries.set(id, query)
      change?.({ _tag: "Add", id, query: query.query })
    })

    const watchKey = (key: string): void => {
      // A command with an invalid key is refused.
      if (watchedKeys.has(key) || !keyPattern.test(key)) return
      if (watchedKeys.size >= QuerySet.maxWatchedKeys) watchedKeys.delete(watchedKeys.values().next().value!)
      watchedKeys.add(key)
      change?.({ _tag: "WatchKey", key })
    }

    const states = (after: number) => {
      let isFirst = true
      const onOpen: QuerySet.OpenOptions["onOpen"] = (changeOpened) => {
        isFirst = true
        change = changeOpened
        for (const key of watchedKeys) change({ _tag: "WatchKey", key })
        for (const [id, { query }] of queries) change({ _tag: "Add", id, query })
      }
      const toState = ({
        includedKeys,
        index,
        isSlow,
        ...transition
      }: QuerySet.Transition): State<Label, A> => {
        const results: Array<Result<Label, A>> = []
        for (const [id, result] of transition.results) {
          const query = queries.get(id)
          if (query !== undefined) results.push(toResult(query, result))
        }
        for (const key of includedKeys) watchedKeys.delete(key)
        const state = { index, includedKeys, isFirst, isSlow, results }
        isFirst = false
        return state
      }
      return follow({ after, onOpen }).pipe(
        Stream.map(toState),
        Stream.ensuring(Effect.sync(() => (change = undefined)))
      )
    }

    const replaceKeys = (keys: ReadonlyArray<string>): void => {
      watchedKeys.clear()
      keys.forEach(watchKey)
    }

    return { add, watchKey, replaceKeys, states }
  }
}
