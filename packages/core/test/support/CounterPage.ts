/**
 * Stands in for a web page that shows live queries of a `TimedCounter`, and records what it receives.
 *
 * As a web server does, it opens one _query set_, whose results all come from the same state. The protocol is
 * described in `machines/model/QuerySet.ts`. A query's id in the set is its position in the page's list.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as Caller from "../../src/Caller.ts"
import * as Answers from "../../src/internal/machines/live/Answers.ts"
import type { QueryResult, SetChange, Transition } from "../../src/internal/machines/model/QuerySet.ts"
import type { Query, TimedCounter } from "./TimedCounter.ts"

/** What a page shows for one query: the count, or the tag of the query's failure. */
export type Shown = number | string

export interface Page {
  /** The latest result of each query. */
  readonly shown: ReadonlyArray<Shown>
  /** A copy of `shown` after each update of the page. */
  readonly states: ReadonlyArray<ReadonlyArray<Shown>>
  /** For each update, whether the node has said that the page had to wait because of a slow query. */
  readonly slowFlags: ReadonlyArray<boolean>
  /** Empties `states`, to begin a measurement. */
  readonly forgetStates: () => void
  /** Removes the query at this position of the page's list. */
  readonly removeQuery: (position: number) => void
  /** Interrupting this fiber closes the page. */
  readonly fiber: Fiber.Fiber<void, unknown>
}

/** Opens a page for a web user. It does not wait for the first results. */
export const openPage = Effect.fnUntraced(function* (
  counter: TimedCounter,
  queries: ReadonlyArray<Query>,
  { user }: { readonly user: string } = { user: "ann" }
) {
  const shown: Array<Shown> = []
  const states: Array<ReadonlyArray<Shown>> = []
  const slowFlags: Array<boolean> = []
  /** Set when the query set has been opened. */
  let sendChange: (change: SetChange) => void

  const onOpen = (send: typeof sendChange): void => {
    sendChange = send
    for (const [id, query] of queries.entries())
      send({ _tag: "Add", id, query: counter.machine.query.encode({ _tag: "Get", ...query }) })
  }
  const record = ({ isSlow, results }: Transition): void => {
    slowFlags.push(isSlow)
    for (const [id, result] of results) shown[id] = decode(counter, result)
    states.push([...shown])
  }
  const fiber = yield* Answers.followSet(channelOf(counter), { after: 0, onOpen }).pipe(
    Stream.runForEach((transition) => Effect.sync(() => record(transition))),
    Effect.provideService(Caller.Current, Caller.web(user)),
    Effect.forkScoped
  )

  const forgetStates = (): void => {
    states.length = 0
  }
  const removeQuery = (position: number): void => sendChange({ _tag: "Remove", id: position })
  const page: Page = { shown, states, slowFlags, forgetStates, removeQuery, fiber }
  return page
})

/**
 * The connection to the node that `changes` uses. `sourceOf` only looks the function up, and never calls it.
 */
const channelOf = ({ changes }: TimedCounter) => Answers.sourceOf(changes as Answers.Changes)!.channel

const decode = ({ machine }: TimedCounter, result: QueryResult): Shown =>
  result instanceof Uint8Array ? Number(machine.decodeAnswer("Get", result).value) : result.reason._tag
