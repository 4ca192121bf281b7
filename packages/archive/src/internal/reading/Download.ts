/**
 * Downloads the objects of an archive, for its readers and for the leader's checks. An object is a backup, or
 * a segment, which holds consecutive log entries.
 *
 * A download fails with `BadObject` if the object is missing or damaged, and the caller decides whether it
 * can do without it.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import type * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import * as Segment from "../Segment.ts"
import { BadObject } from "./ArchiveError.ts"

/** Downloads an object that was listed. It may have been deleted since, for example by the retention. */
export const readObject = (store: ObjectStore.Service, key: string) =>
  Stream.mapError(store.get(key), (error) =>
    error.reason === "NotFound" ? new BadObject({ key, detail: "it is missing" }) : error
  )

/** How many segments are fetched at a time. Most are small, so the object store's latency dominates. */
export const concurrency = 8

/**
 * Downloads and decodes a segment. It also checks that the contents match the indexes, times and hashes in
 * the key, because readers choose segments by their keys alone.
 */
export const readSegment = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  { key, sizeBytes }: Catalog.SegmentObject
) {
  if (sizeBytes > Segment.maxBytes)
    return yield* new BadObject({ key, detail: "it is too large for a segment" })
  const bytes = Bytes.concat(yield* Stream.runCollect(readObject(store, key)))
  const segment = yield* Effect.try({
    try: () => Segment.decode(bytes),
    catch: (cause) =>
      new BadObject({
        key,
        detail: ErrorText.messageOf(cause),
        isOtherFormat: cause instanceof Segment.OtherFormat
      })
  })
  if (Equal.equals(Segment.toName(segment), Keys.parse(key)?.name)) return segment
  return yield* new BadObject({ key, detail: "its entries do not match its name" })
})

/**
 * The index at which a spent history ended when it was restored (see `Keys.toContinuedKey`), or `undefined`
 * if its marker contains none.
 */
export const readRestoredIndex = Effect.fnUntraced(function* (store: ObjectStore.Service, history: string) {
  const text = yield* Stream.mkString(Stream.decodeText(store.get(Keys.toContinuedKey(history))))
  return /^\d+$/.test(text) ? Number(text) : undefined
})
