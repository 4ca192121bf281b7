/**
 * A live list that grows page by page.
 *
 * A page that is defined by its size loses rows when others are inserted before its end, and overlaps the
 * next page when some are deleted. So each page is a live query for a _range_: the rows `after` one cursor
 * and `through` another. Neighbours share their cursor, and all queries show the same state, so each row is
 * in exactly one range, whatever is written.
 *
 * A _probe_ with a `limit` finds where a new page ends. Its first answer is also the answer of that range in
 * the same state. So the range takes the probe's place at once, and the view keeps that state until the range
 * has an answer of its own.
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

type Followed = ReturnType<LiveQueries["add"]>

export const open = (
  { queries, view }: { readonly queries: LiveQueries; readonly view: View.View },
  { codec, cursor, name, pageSize }: Definition,
  { json, key }: { readonly json: string; readonly key: string },
  onChange: (result: View.Result) => void
): Source => {
  const payload = codec.decode(json)
  let ranges: Array<Followed> = []
  let probe: Followed | undefined
  /** The cursor at which the last range ends. */
  let end: unknown
  /** The last range, until its own first answer has been checked. */
  let unchecked: View.Query | undefined
  /** Whether the last range has no end. */
  let done = false
  /** A mistake of the application, such as a cursor that the contract does not allow. */
  let mistake: View.Result | undefined

  const follow = (bounds: object, shown?: View.Result): Followed | undefined => {
    const encoded = codec.encode({ ...payload, after: end, ...bounds })
    if (Exit.isSuccess(encoded)) return queries.add(answer, name, JSON.parse(encoded.value), shown)
    mistake = AsyncResult.failure(encoded.cause)
    return undefined
  }

  /** A wrong comparison in the handler would silently lose or double one row of each page. */
  const warn = (problem: string) =>
    void Effect.runFork(
      Effect.logWarning(`The list ${name} ${problem}. Check how its handler compares the cursors`)
    )

  const addRange = (rows: ReadonlyArray<unknown>): void => {
    if (rows.length > 0 && Equal.equals(cursor(rows[0]), end)) warn("repeated the row at its `after` cursor")
    const through = rows.length < pageSize ? undefined : cursor(rows.at(-1))
    const range = follow({ through }, AsyncResult.success(rows))
    if (range !== undefined) ranges.push(range)
    unchecked = through === undefined ? undefined : range?.query
    end = through
    done = through === undefined
  }

  const checkEnd = (rows: ReadonlyArray<unknown>): void => {
    unchecked = undefined
    if (rows.length === 0 || !Equal.equals(cursor(rows.at(-1)), end))
      warn(
        "did not end a page with the row at its `through` cursor. This is expected only if the row was just moved or deleted"
      )
  }

  const onResult = (query: View.Query): void => {
    if (!AsyncResult.isSuccess(query.shown)) return
    const [rows, isProbe] = [query.shown.value as ReadonlyArray<unknown>, query === probe?.query]
    try {
      if (query === unchecked) checkEnd(rows)
      if (isProbe) addRange(rows)
    } catch (defect) {
      mistake = AsyncResult.fromExit(Exit.die(defect))
    }
    if (!isProbe) return
    probe?.remove()
    probe = undefined
  }

  /**
   * If the probe for a further page fails, the list keeps its rows and waits, because a failed query is asked
   * again.
   */
  const read = (): View.Result => {
    if (mistake !== undefined) return mistake
    if (ranges.length === 0) return probe?.query.shown ?? AsyncResult.initial(true)
    const results = ranges.map(({ query }) => query.shown)
    const missing = results.find(AsyncResult.isFailure) ?? results.find(AsyncResult.isInitial)
    if (missing !== undefined) return missing
    const rows = results.flatMap((result) => AsyncResult.getOrThrow(result) as ReadonlyArray<unknown>)
    return AsyncResult.success(rows)
  }

  const toShown = (result: View.Result) =>
    AsyncResult.map(result, (items) => ({ items, done, isLoadingMore: probe !== undefined }))
  const answer: View.Answer = {
    key,
    queries: new Set(),
    read,
    onResult,
    // The cursors of one user's pages may span none or all of another user's rows.
    onReset: () => {
      close()
      probe = follow({ limit: pageSize })
    },
    onChange: (result) => onChange(toShown(result))
  }

  const close = (): void => {
    for (const followed of [...ranges, probe]) followed?.remove()
    ranges = []
    probe = end = mistake = undefined
    done = false
  }

  const loadMore = (): void => {
    // A range that has grown beyond a limit would fail forever, so a list that has failed starts over.
    if (AsyncResult.isFailure(read())) close()
    if (done || probe !== undefined) return
    probe = follow({ limit: pageSize })
    view.show(answer)
  }

  probe = follow({ limit: pageSize })
  return { answer, first: read(), close, loadMore }
}
