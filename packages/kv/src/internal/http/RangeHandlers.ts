/** The handlers of ranges and transactions. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import * as KvError from "../../KvError.ts"
import { largeValueBytes } from "./Values.ts"
import { KvMachine } from "../../KvMachine.ts"
import type { Entry } from "../store/Entry.ts"
import * as Failures from "./Failures.ts"
import * as JsonTxn from "./JsonTxn.ts"
import { KvApi } from "./KvApi.ts"
import * as Metrics from "./Metrics.ts"
import * as Parameters from "./Parameters.ts"
import * as RequestBody from "./RequestBody.ts"
import * as Errors from "../Errors.ts"

export const layer = HttpApiBuilder.group(
  KvApi,
  "ranges",
  Effect.fnUntraced(function* (handlers) {
    const kv = yield* Kv
    const { nodeId } = yield* KvMachine.Node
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
          Effect.map((result) => JsonTxn.ofRange(result, values)),
          Effect.map((json) => ({ ...json, next: json.next && Parameters.ofBounds(json.next) }))
        )
      })
      .handle("removeAll", ({ query }) =>
        Effect.mapBoth(kv.deleteAll(Parameters.rangeOf(query)), {
          onSuccess: (deleted) => ({ deleted }),
          onFailure: Failures.ofWrite
        })
      )
      .handleRaw(
        "txn",
        Effect.fnUntraced(
          function* ({ query: { values = "base64" }, request }) {
            const bytes = yield* RequestBody.read(request, kv.maxValueBytes)
            const txn = yield* Effect.try({
              try: () => new TextDecoder("utf-8", { fatal: true }).decode(bytes),
              catch: () => "it is not UTF-8"
            }).pipe(
              Effect.flatMap((text) => JsonTxn.parse(text, values)),
              Effect.mapError((message) => Failures.badRequest("body", message))
            )
            const outcome = yield* Effect.mapError(kv.txn(JsonTxn.toTxn(txn)), Failures.ofWrite)
            return JsonTxn.ofOutcome(outcome, values)
          },
          Metrics.track(nodeId, "txn")
        )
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
  Failures.unavailable(
    Errors.because(
      new KvError.Unavailable({
        detail: "this node has no memory for the answer now; retry, or use a lower limit"
      })
    )
  )
)
