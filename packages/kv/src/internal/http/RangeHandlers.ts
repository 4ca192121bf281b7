/**
 * The handlers of `GET /kv`, which lists a range of keys, and of `GET /history`, which lists the recent
 * changes of one key. `RangeApi` declares both. Before they encode large values as JSON, they reserve memory
 * from the node's HTTP server, and answer 503 if it has none left.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import { KvMachine } from "../../KvMachine.ts"
import type { Entry } from "../store/Entry.ts"
import * as Failures from "./Failures.ts"
import * as JsonEntry from "./JsonEntry.ts"
import * as KeyHistory from "./KeyHistory.ts"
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
            KeyHistory.read(node, Parameters.decodeKey(key, encoding), after),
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
