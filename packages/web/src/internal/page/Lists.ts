/**
 * A live list that grows page by page, for the `list` of `MachineAtoms.make`. In this file, a _page_ is a
 * part of a list, and not a web page. A row's _cursor_ is the value by which the list is ordered, such as its
 * id.
 *
 * If a page were defined by its size, it would lose its last row when another is inserted, and overlap the
 * next page when one is deleted. So each page is a live query for a _range_: the rows `after` one cursor, up
 * to and including the cursor `through`. Neighbouring ranges share a cursor, and all live queries show the
 * same state of the state machine. So each row is in exactly one range, whatever is written.
 *
 * To load a page, we first need to know where it ends:
 *
 * 1. A temporary query, the _probe_, asks for the `limit` rows after the last range.
 * 2. The last row of its first answer gives the end of the new range. If the answer has fewer rows than a
 *    page, the new range has no end, and the list is `done`.
 * 3. The range replaces the probe. In that state, both have the same rows, so the range starts with the
 *    probe's answer. The `View` keeps that state until the server has answered the range itself.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import type { LiveQueries } from "./LiveQueries.ts"
import type * as Payloads from "./Payloads.ts"
import type { Source } from "./Subscriptions.ts"
import type * as View from "./View.ts"

/** The fields that a list adds to its payload. */
export const fields = ["after", "through", "limit"] as const

export interface Definition {
  readonly name: string
  readonly codec: Payloads.Codec
  readonly cursor: (row: unknown) => unknown
  readonly pageSize: number
}

/** A running live query, and the function that removes it. */
type Followed = ReturnType<LiveQueries["add"]>

interface Range extends Followed {
  /** The cursor of its last row, or `undefined` if the range has no end. */
  readonly through: unknown
}

/** The rows of all ranges. If any has none to show, the first failure, or else the first that is loading. */
const joinRanges = (ranges: ReadonlyArray<Range>): View.Result => {
  const results = ranges.map(({ query }) => query.shown)
  const withoutRows = results.find(AsyncResult.isFailure) ?? results.find(AsyncResult.isInitial)
  if (withoutRows !== undefined) return withoutRows
  const rows = results.flatMap((result) => AsyncResult.getOrThrow(result) as ReadonlyArray<unknown>)
  return AsyncResult.success(rows)
}

/**
 * If the query's handler confuses `<` with `<=`, it silently loses or repeats one row of each page. So a list
 * checks the rows at the edges of a new page, and warns the developer.
 */
const warnOfEdge = (name: string, problem: string): void => {
  Effect.runFork(Effect.logWarning(`The list ${name} ${problem}. Check how its handler compares the cursors`))
}

/**
 * Starts a list, and loads its first page. `json` is its payload without the `fields`, and `key` the name by
 * which optimistic updates find it.
 */
export const open = (
  { queries, view }: { readonly queries: LiveQueries; readonly view: View.View },
  { codec, cursor, name, pageSize }: Definition,
  { json, key }: { readonly json: string; readonly key: string },
  onChange: (result: View.Result) => void
): Source => {
  const payload = codec.decode(json)
  /** The loaded pages, in order. */
  let ranges: Array<Range> = []
  /** It is set while a page is loading. */
  let probe: Followed | undefined
  /** The last range, if it has an end and `checkEnd` has yet to see its first answer from the server. */
  let uncheckedRange: View.Query | undefined
  /**
   * A failure that a bug in the application has caused, such as a cursor that the contract does not allow.
   * The list shows it until it starts over.
   */
  let applicationFailure: View.Result | undefined

  /** The cursor after which the next page begins. The first page has none. */
  const endCursor = (): unknown => ranges.at(-1)?.through
  /** Whether the last range has no end, so that there is no further page to load. */
  const isDone = (): boolean => ranges.length > 0 && endCursor() === undefined

  /**
   * Starts a live query for the rows after the last range. `shown` is its result, if we know that already. If
   * the payload is invalid, it fails the list and returns `undefined`.
   */
  const followOrFail = (bounds: object, shown?: View.Result): Followed | undefined => {
    const encoded = codec.encode({ ...payload, after: endCursor(), ...bounds })
    if (Exit.isSuccess(encoded)) return queries.add(answer, name, JSON.parse(encoded.value), shown)
    applicationFailure = AsyncResult.failure(encoded.cause)
    return undefined
  }

  const startProbe = (): void => {
    probe = followOrFail({ limit: pageSize })
  }

  /** Adds the range that has the `rows` of the probe's answer. */
  const addRange = (rows: ReadonlyArray<unknown>): void => {
    if (rows.length > 0 && Equal.equals(cursor(rows[0]), endCursor()))
      warnOfEdge(name, "repeated the row at its `after` cursor")
    const through = rows.length < pageSize ? undefined : cursor(rows.at(-1))
    const range = followOrFail({ through }, AsyncResult.success(rows))
    if (range !== undefined) ranges.push({ ...range, through })
    uncheckedRange = through === undefined ? undefined : range?.query
  }

  /** Checks that the first answer of the last range ends with the same row as that of its probe. */
  const checkEnd = (rows: ReadonlyArray<unknown>): void => {
    uncheckedRange = undefined
    if (rows.length === 0 || !Equal.equals(cursor(rows.at(-1)), endCursor()))
      warnOfEdge(
        name,
        "did not end a page with the row at its `through` cursor. This is expected only if the row was just moved or deleted"
      )
  }

  /** Called when a new state has changed the result of a range or of the probe. */
  const onResult = (query: View.Query): void => {
    if (!AsyncResult.isSuccess(query.shown)) return
    const rows = query.shown.value as ReadonlyArray<unknown>
    const isProbe = query === probe?.query
    try {
      if (query === uncheckedRange) checkEnd(rows)
      if (isProbe) addRange(rows)
    } catch (defect) {
      // Both call the application's `cursor` function, which may throw.
      applicationFailure = AsyncResult.fromExit(Exit.die(defect))
    }
    if (!isProbe) return
    probe?.remove()
    probe = undefined
  }

  /**
   * The rows of all ranges, or the failure of one of them. A failure of the probe is shown only for the first
   * page. For a later one, the list keeps its rows and waits, because `LiveQueries` retries a failed query.
   */
  const read = (): View.Result => {
    if (applicationFailure !== undefined) return applicationFailure
    if (ranges.length === 0) return probe?.query.shown ?? AsyncResult.initial(true)
    return joinRanges(ranges)
  }

  const toListResult = (result: View.Result) =>
    AsyncResult.map(result, (items) => ({ items, done: isDone(), isLoadingMore: probe !== undefined }))
  const answer: View.Answer = {
    key,
    queries: new Set(),
    read,
    onResult,
    // Another user has logged in, so start over. The old ranges might contain none of that user's rows, or
    // all of them.
    onReset: () => {
      close()
      startProbe()
    },
    onChange: (result) => onChange(toListResult(result))
  }

  /** Removes all queries. The list is then empty, and can start over with a new probe. */
  const close = (): void => {
    for (const followed of [...ranges, probe]) followed?.remove()
    ranges = []
    probe = undefined
    applicationFailure = undefined
  }

  const loadMore = (): void => {
    // A list that has failed starts over. Retrying is not enough, because a range that has grown beyond a
    // limit of the server would keep failing.
    if (AsyncResult.isFailure(read())) close()
    if (isDone() || probe !== undefined) return
    startProbe()
    // Show that the list is loading.
    view.show(answer)
  }

  startProbe()
  return { answer, first: read(), close, loadMore }
}
