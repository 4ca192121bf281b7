/**
 * Finds the last entry of a history (one cluster's archived backups and log segments) for `DirectoryCheck`. A
 * node's start waits for that check, and a history can have a million segments, so the search lists only
 * those near the index at which it expects the history to end.
 */
import * as Backup from "@effect-raft/core/Backup"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Catalog from "../Catalog.ts"
import * as Listing from "../Listing.ts"
import * as Download from "../reading/Download.ts"
import type { ObjectStoreError } from "../stores/ObjectStoreError.ts"
import type { ObjectInfo, Service } from "../stores/Service.ts"

/** The backup or segment that reaches furthest, of those that the search has seen. */
export type End = Catalog.BackupObject | Catalog.SegmentObject

/** The first listing of segments begins this many entries before the expected end. */
const firstMargin = 100
/** After a listing that finds no segment, the margin grows by this factor. */
const marginFactor = 32

/**
 * Emits each backup or segment that reaches further than all before it, so the last element is the history's
 * end. If a listing fails, the caller still knows that the history reaches the latest element.
 *
 * `outline` is the result of `Listing.listOutline`, which has all backups but only the first segment.
 * `nodeLastIndex` is where the node's own log ends, which is usually close to the history's end.
 */
export const search = (
  store: Service,
  history: string,
  outline: ReadonlyArray<ObjectInfo>,
  nodeLastIndex: number
): Stream.Stream<End, ObjectStoreError> => {
  const { backups = [], segments = [] } = Catalog.toHistories(outline)[0] ?? {}
  const expectedIndex = Math.max(nodeLastIndex, backups.at(-1)?.lastIndex ?? 0)
  const earliestIndex = Listing.toEnd(backups).from

  // A listing selects segments by their first index, and the last segment may be long. So if a listing finds
  // none, the next one begins further back.
  const listLastSegments = (margin: number): Stream.Stream<End, ObjectStoreError> => {
    const from = Math.max(earliestIndex, expectedIndex - margin)
    const listed = Listing.listSegments(store, history, { from, to: Infinity })
    if (from === earliestIndex) return listed
    return Stream.orElseIfEmpty(listed, () => listLastSegments(margin * marginFactor))
  }

  return Stream.fromIterable<End>([...backups, ...segments]).pipe(
    Stream.concat(listLastSegments(firstMargin)),
    Stream.mapAccum(
      () => 0,
      (reachedIndex, object) =>
        object.lastIndex > reachedIndex ? [object.lastIndex, [object]] : [reachedIndex, []]
    )
  )
}

/** Reads the term of the last entry from the object itself, because its key has only the index. */
export const readTerm = Effect.fnUntraced(function* (store: Service, end: End) {
  const isSegment = "firstIndex" in end
  if (isSegment) {
    const { blocks } = yield* Download.readSegment(store, end)
    return blocks.at(-1)!.lastTerm
  }
  const { header } = yield* Effect.provide(Backup.open(store.get(end.key)), Digest.layerWebCrypto)
  return header.snapshot.lastTerm
}, Effect.scoped)
