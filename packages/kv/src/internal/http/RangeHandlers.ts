/**
 * The handlers of `GET /kv`, which lists a range of keys, and of `GET /history`, which lists the recent
 * changes of one key. `RangeApi` declares both. Before they encode large values as JSON, they reserve memory
 * from the node's HTTP server, and answer 503 if it has none left.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import { KvMachine, type KvState } from "../../KvMachine.ts"
import * as Rules from "../auth/Rules.ts"
import type { Change } from "../Changes.ts"
import * as Errors from "../Errors.ts"
import type { Entry } from "../store/Entry.ts"
import * as KvKey from "../store/KvKey.ts"
import * as LocalWatch from "../watch/LocalWatch.ts"
import * as Authentication from "./Authentication.ts"
import * as Failures from "./Failures.ts"
import * as JsonEntry from "./JsonEntry.ts"
import { KvApi } from "./KvApi.ts"
import * as Parameters from "./Parameters.ts"
import { largeValueBytes } from "./Values.ts"

export const layer = HttpApiBuilder.group(
  KvApi,
  "ranges",
  Effect.fnUntraced(function* (handlers) {
    const kv = yield* Kv
    const node = yield* KvMachine.Node
    return handlers
      .handle("list", ({ query }) => {
        const {
          countOnly,
          keysOnly,
          limit,
          maxValueBytes = Infinity,
          revision,
          values = "base64",
          ...range
        } = query
        // The count does not depend on the limit, so a limit of 0 returns only the count.
        const maxEntries = countOnly === "true" ? 0 : limit
        const options = {
          keysOnly: keysOnly === "true",
          ...(maxEntries === undefined ? {} : { limit: maxEntries }),
          ...(revision === undefined ? {} : { revision })
        }
        return kv.range(Parameters.decodeRange(range), options).pipe(
          Effect.mapError(Failures.ofRange),
          Effect.map(({ entries, ...rest }) => ({
            ...rest,
            entries: entries.map((entry) => truncateValue(entry, maxValueBytes))
          })),
          Effect.tap(({ entries }) => reserveMemory(entries)),
          Effect.map(({ count, entries, next, revision }) => ({
            revision,
            count,
            entries: entries.map((entry) => JsonEntry.of(entry, values)),
            next: next === null ? null : Parameters.encodeBounds(next)
          }))
        )
      })
      .handle(
        "history",
        Effect.fnUntraced(function* ({ query: { after = 0, key, values = "base64", ...encoding } }) {
          const { changes, revision } = yield* Effect.mapError(
            readHistory(node, Parameters.decodeKey(key, encoding), after),
            (error) => Failures.ofRead(error, "query")
          )
          const entries = changes.flatMap(({ change }) => (change._tag === "Put" ? [change.entry] : []))
          yield* reserveMemory(entries)
          return {
            revision,
            changes: changes.map(({ change, revision }) => ({
              revision,
              entry: change._tag === "Put" ? JsonEntry.of(change.entry, values) : null
            }))
          }
        })
      )
  })
)

/**
 * Cuts the value to at most `maxBytes`, but not in the middle of a character. Otherwise a text would no
 * longer be valid UTF-8, and would be returned in base64.
 */
const truncateValue = (entry: Entry, maxBytes: number): Entry => {
  const { value } = entry
  if (value.byteLength <= maxBytes) return entry
  let end = maxBytes
  while (end > 0 && isContinuationByte(value[end]!)) end -= 1
  return { ...entry, value: value.subarray(0, end) }
}

/** In UTF-8, every byte of a character except the first begins with the bits 10. */
const isContinuationByte = (byte: number): boolean => (byte & 0b1100_0000) === 0b1000_0000

/** Reserves memory for a response with these entries, unless their values are small. */
const reserveMemory = (entries: ReadonlyArray<Entry>) => {
  const bytes = entries.reduce((total, { value }) => total + value.byteLength, 0)
  if (bytes <= largeValueBytes) return Effect.void
  return Effect.flatMap(NodeHttp.ReserveBytes, (reserveBytes) =>
    Effect.flatMap(reserveBytes(bytes), (isReserved) => (isReserved ? Effect.void : noMemory))
  )
}

const noMemory = Effect.fail(
  Failures.noMemory("this node has no memory for the response right now; retry, or use a lower limit")
)

/** How many changes `GET /history` returns at most. It keeps the newest. */
const maxChanges = 8

/**
 * Returns the last changes of a key after the revision `after`, oldest first, and the revision of the state
 * that was read. The dashboard uses this to show when a key was deleted and what its value was, of which the
 * current state has no trace.
 *
 * The changes come from the node's change history, through a watch that is closed when it has caught up. That
 * history is limited, and changes that it no longer has are left out without an error.
 */
const readHistory = Effect.fnUntraced(function* (
  node: (typeof KvMachine.Node)["Service"],
  key: string,
  after: number
) {
  const problem = KvKey.validate(key)
  if (problem !== undefined) return yield* Errors.invalidKey(problem)
  // Whether `cursor.next` must be called again: after each event, and whenever the watch calls `onReady`. The
  // watch searches a long history in parts, and after a part without a match it returns no event, but calls
  // `onReady`.
  let mayHaveMore = true
  const onReady = () => {
    mayHaveMore = true
  }
  const openWatch = (state: KvState) => {
    // A watch that began earlier than this could end at once with `Compacted`.
    const lowestAfter = Math.max(state.watches.journal.oldest, state.compactedRevision - 1)
    const cursor = LocalWatch.open(state, { range: key, after: Math.max(after, lowestAfter) }, onReady)
    return { cursor, revision: state.revision }
  }
  const { cursor, revision } = yield* Effect.acquireRelease(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), openWatch),
    ({ cursor }) => Effect.sync(cursor.close)
  )
  const changes: Array<{ readonly revision: number; readonly change: Change }> = []
  while (mayHaveMore) {
    mayHaveMore = false
    const event = cursor.next()
    if (event !== undefined) {
      // The node's history does not have the next changes.
      if (event._tag === "Compacted") break
      // The caller's permission was checked at `revision`, and may have been revoked before a later change.
      if (event.revision > revision) break
      // A revision changes a key at most once, so an event adds at most one change.
      for (const change of event.changes) changes.push({ revision: event.revision, change })
      if (changes.length > maxChanges) changes.shift()
      mayHaveMore = true
    }
    // Let other fibers run during a long search.
    yield* Effect.yieldNow
  }
  return { revision, changes }
}, Effect.scoped)
