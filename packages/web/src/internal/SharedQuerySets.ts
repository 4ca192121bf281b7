/**
 * The web server's end of query sets. A query set holds the live queries of one page, which change together.
 * A node computes these states, either in this process or elsewhere in the cluster, and `SocketQueries` sends
 * them to the page.
 *
 * A set also _watches_ the idempotency keys of the page's commands, and reports each in the first state that
 * includes its command.
 *
 * A set is _open_ at a node while its stream of states runs. This file remembers its queries and keys, so
 * that it can be opened again, for example after its node has failed. All sets share the work of decoding and
 * rendering equal answers (see `SharedAnswers`).
 */
import { fromReason, type RaftError } from "@effect-raft/core/RaftError"
import { Answers, keyPattern, QuerySet } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { share } from "./SharedAnswers.ts"

/** The new result of the query that was added with `label`. `A` is the type of a rendered answer. */
export interface Result<Label, A> {
  readonly label: Label
  /** Decodes and renders the answer when it is run. It fails with a declared error or a `RaftError`. */
  readonly answer: Effect.Effect<A, unknown>
  /** The query has left the set, because of a limit or an exception. */
  readonly hasEnded: boolean
}

/** What has changed in a set since its previous state. `QuerySet.Transition` describes the other fields. */
export interface State<Label, A> extends Omit<QuerySet.Transition, "results"> {
  /**
   * The set has just been opened or reopened, so earlier results no longer belong to the state. Each query
   * gets a new one, now or later.
   */
  readonly isFirst: boolean
  readonly results: ReadonlyArray<Result<Label, A>>
}

export interface SharedQuerySet<Label, A> {
  /**
   * Adds a query until the Scope closes. Its results carry `label`. It is a defect if the application has
   * replaced the query's `changes` function.
   */
  readonly add: (name: string, payload: object, label: Label) => Effect.Effect<void, RaftError, Scope.Scope>
  /**
   * Watches an idempotency key. Call it before the command with this key is sent. Otherwise a state could
   * include that command without reporting its key.
   */
  readonly watchKey: (key: string) => void
  /**
   * Watches only these keys from now on. Call it only while the set is not open, because a node cannot be
   * told to stop watching a key.
   */
  readonly replaceKeys: (keys: ReadonlyArray<string>) => void
  /**
   * Opens the set for `Caller.Current`, and streams its states, none of which is older than the log index
   * `after`. Only one such stream may run at a time. A slow consumer skips states.
   */
  readonly states: (after: number) => Stream.Stream<State<Label, A>, RaftError>
}

interface Query<Label, A> {
  readonly label: Label
  /** The name and the payload of the query, as the node takes them. */
  readonly encoded: Uint8Array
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
 * The readiness check of a separate web process. It succeeds once a node accepts the client to which these
 * `changes` functions belong. To find that out, it opens an empty set, which costs the node no query.
 *
 * It succeeds at once if the node is in this process, or if there is no query through which to reach a node.
 */
export const probe = (queries: ReadonlyArray<Answers.Changes>): Effect.Effect<void, RaftError> => {
  const channel = queries.map((changes) => share(changes, constVoid)).find(Boolean)?.channel
  if (channel === undefined || channel.local !== undefined) return Effect.void
  return Effect.flatMap(Latch.make(), (opened) => {
    const transitions = Answers.followSet(channel, { after: 0, onOpen: () => opened.openUnsafe() })
    return Effect.raceFirst(opened.await, Stream.runDrain(transitions))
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
  /** The value is `undefined` for a query whose `changes` function the application has replaced. */
  const sharedMethods = new Map(
    Object.entries(methods).map(([name, { changes, render }]) => [name, share(changes, render)])
  )
  /**
   * The way to the state machine, which all its queries have in common. Without one, no query can be added,
   * and the sets never have a state.
   */
  const channel = Array.from(sharedMethods.values()).find((method) => method !== undefined)?.channel

  const follow = (options: QuerySet.OpenOptions): Stream.Stream<QuerySet.Transition, RaftError> =>
    channel === undefined ? Stream.never : Answers.followSet(channel, options)

  return <Label>(): SharedQuerySet<Label, A> => {
    /** The queries of the set, by the ids under which the node knows them. An id is never reused. */
    const queries = new Map<number, Query<Label, A>>()
    let lastId = 0
    /** The keys that no state has reported yet, oldest first. */
    const watchedKeys = new Set<string>()
    /** Changes the set at its node. It is `undefined` while the set is not open; `onOpen` then catches up. */
    let sendChange: ((change: QuerySet.SetChange) => void) | undefined

    const add = Effect.fnUntraced(function* (name: string, payload: object, label: Label) {
      const method = sharedMethods.get(name)
      if (method === undefined || method.channel !== channel)
        return yield* Effect.die(
          new Error(
            `a page's live queries are answered together by the machine, so ${name}.changes must be the machine's own method, not a replacement`
          )
        )
      const { query: encoded, render } = yield* method.join(payload)
      lastId++
      const id = lastId
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => {
          queries.delete(id)
          sendChange?.({ _tag: "Remove", id })
        })
      )
      queries.set(id, { label, encoded, render })
      sendChange?.({ _tag: "Add", id, query: encoded })
    })

    const watchKey = (key: string): void => {
      // A command with an invalid key is refused, so no state would ever report that key.
      if (watchedKeys.has(key) || !keyPattern.test(key)) return
      // At its limit, the node drops the oldest key too.
      if (watchedKeys.size >= QuerySet.maxWatchedKeys) {
        const oldestKey = watchedKeys.values().next().value!
        watchedKeys.delete(oldestKey)
      }
      watchedKeys.add(key)
      sendChange?.({ _tag: "WatchKey", key })
    }

    const replaceKeys = (keys: ReadonlyArray<string>): void => {
      watchedKeys.clear()
      keys.forEach(watchKey)
    }

    const states = (after: number) => {
      /** Whether the next state is the first since the set was opened. */
      let isFirst = true

      /**
       * Fills the empty set that a node has just opened. With a remote client, this runs again whenever the
       * stream continues at another node.
       */
      const onOpen: QuerySet.OpenOptions["onOpen"] = (sendToNode) => {
        isFirst = true
        sendChange = sendToNode
        for (const key of watchedKeys) sendChange({ _tag: "WatchKey", key })
        for (const [id, { encoded }] of queries) sendChange({ _tag: "Add", id, query: encoded })
      }

      const toState = (transition: QuerySet.Transition): State<Label, A> => {
        const { includedKeys, index, isSlow } = transition
        const results: Array<Result<Label, A>> = []
        for (const [id, result] of transition.results) {
          const query = queries.get(id)
          // The query may have been removed while its result was on the way.
          if (query !== undefined) results.push(toResult(query, result))
        }
        for (const key of includedKeys) watchedKeys.delete(key)
        const state = { index, includedKeys, isFirst, isSlow, results }
        isFirst = false
        return state
      }

      const markClosed = Effect.sync(() => {
        sendChange = undefined
      })
      return follow({ after, onOpen }).pipe(Stream.map(toState), Stream.ensuring(markClosed))
    }

    return { add, watchKey, replaceKeys, states }
  }
}
