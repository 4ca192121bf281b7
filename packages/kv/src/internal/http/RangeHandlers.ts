/** The handlers of ranges, and of the history of a key. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import { KvMachine, type KvState } from "../../KvMachine.ts"
import * as LocalWatch from "../watch/LocalWatch.ts"
import type { Change } from "../Changes.ts"
import * as Errors from "../Errors.ts"
import * as Rules from "../auth/Rules.ts"
import type { Entry } from "../store/Entry.ts"
import * as KvKey from "../store/KvKey.ts"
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
        const options = {
          keysOnly: keysOnly === "true",
          ...(countOnly === "true" ? { limit: 0 } : limit === undefined ? {} : { limit }),
          ...(revision === undefined ? {} : { revision })
        }
        return kv.range(Parameters.rangeOf(range), options).pipe(
          Effect.mapError(Failures.ofRange),
          Effect.map(({ entries, ...rest }) => ({
            ...rest,
            entries: entries.map((entry) => shorten(entry, maxValueBytes))
          })),
          Effect.tap(({ entries }) => reserve(entries)),
          Effect.map(({ count, entries, next, revision }) => ({
            revision,
            count,
            entries: entries.map((entry) => JsonEntry.of(entry, values)),
            next: next && Parameters.ofBounds({ from: next.from, ...(next.to !== null && { to: next.to }) })
          }))
        )
      })
      .handle(
        "history",
        Effect.fnUntraced(function* ({ query: { after = 0, key, values = "base64", ...form } }) {
          const { changes, revision } = yield* Effect.mapError(
            readHistory(node, Parameters.keyOf(key, form), after),
            (error) => Failures.ofRead(error, "query")
          )
          yield* reserve(changes.flatMap(({ change }) => (change._tag === "Put" ? [change.entry] : [])))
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

const shorten = (entry: Entry, maxBytes: number): Entry => {
  const { value } = entry
  if (value.byteLength <= maxBytes) return entry
  let end = maxBytes
  // In UTF-8, every byte of a character but the first one begins with the bits 10.
  while (end > 0 && (value[end]! & 0b1100_0000) === 0b1000_0000) end -= 1
  return { ...entry, value: value.subarray(0, end) }
}

/** Reserves memory for a large answer before it is encoded. */
const reserve = (entries: ReadonlyArray<Entry>) => {
  const bytes = entries.reduce((total, { value }) => total + value.byteLength, 0)
  if (bytes <= largeValueBytes) return Effect.void
  return Effect.flatMap(NodeHttp.ReserveBytes, (reserveBytes) =>
    Effect.flatMap(reserveBytes(bytes), (isReserved) => (isReserved ? Effect.void : noMemory))
  )
}

const noMemory = Effect.fail(
  Failures.noMemory("this node has no memory for the response right now; retry, or use a lower limit")
)

const maxChanges = 8

/**
 * Reads the last changes of one key from the node's history. Only they show when a key was deleted, and what
 * it was before.
 *
 * The changes after the revision `after`, as far as the history reaches, oldest first. `revision` is that of
 * the state.
 */
const readHistory = Effect.fnUntraced(function* (
  node: (typeof KvMachine.Node)["Service"],
  key: string,
  after: number
) {
  const invalid = KvKey.validate(key)
  if (invalid !== undefined) return yield* Errors.invalidKey(invalid)
  let hasMore = true
  const open = (state: KvState) => {
    const oldest = Math.max(state.watches.journal.oldest, state.compactedRevision - 1)
    const cursor = LocalWatch.open(
      state,
      { range: key, after: Math.max(after, oldest) },
      () => (hasMore = true)
    )
    return { cursor, revision: state.revision }
  }
  const { cursor, revision } = yield* Effect.acquireRelease(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), open),
    ({ cursor }) => Effect.sync(cursor.close)
  )
  const changes: Array<{ readonly revision: number; readonly change: Change }> = []
  while (hasMore) {
    hasMore = false
    const event = cursor.next()
    if (event !== undefined) {
      // The caller's permission was checked only for the changes up to `revision`.
      if (event._tag === "Compacted" || event.revision > revision) break
      for (const change of event.changes) changes.push({ revision: event.revision, change })
      if (changes.length > maxChanges) changes.shift()
      hasMore = true
    }
    yield* Effect.yieldNow
  }
  return { revision, changes }
}, Effect.scoped)
