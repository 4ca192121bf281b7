/**
 * Goes through the names of all segments (pieces of the log) in one cluster's history, without keeping them
 * all in memory. A week of steady writes leaves about 800,000 of them.
 *
 * `Archive.list` uses the scan to find gaps. Both it and `Reader` use it to learn whether a history has a
 * fork (objects from two different logs).
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import type * as Catalog from "../Catalog.ts"
import * as Forks from "../Forks.ts"
import * as Listing from "../Listing.ts"

export const sumBytes = (objects: ReadonlyArray<Catalog.Listed>): number =>
  objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)

/** A history in which one element of `segments` may stand for a whole run of segments (see {@link scan}). */
export interface Counted extends Catalog.Outline {
  /** The number of segments in the archive. */
  readonly segmentCount: number
}

/** How many names of segments {@link scan} handles at a time. */
const segmentsPerBatch = 5_000

/**
 * Returns the history with one element in `segments` for each _run_: a sequence of segments without a gap. A
 * run reaches from its first entry to its last, and has the total size of its segments. That is enough to
 * compute ranges and sizes, but a run can't be downloaded, because its key and hashes are those of its first
 * segment.
 *
 * Returns `undefined` as soon as it finds a fork. `read` downloads segments that overlap, to compare them.
 */
export const scan = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  outline: Catalog.Outline,
  read: Forks.ReadSegment
) {
  const runs: Array<Catalog.SegmentObject> = []
  let segmentCount = 0
  /**
   * The segment with the highest last index so far. Segments are listed by their first index and may overlap,
   * so it need not be the one that was listed last.
   */
  let furthest: Catalog.SegmentObject | undefined

  const addToRuns = (segment: Catalog.SegmentObject): void => {
    const run = runs.at(-1)
    if (segment.lastIndex > (run?.lastIndex ?? 0)) furthest = segment
    if (run === undefined || segment.firstIndex > run.lastIndex + 1) {
      runs.push(segment)
      return
    }
    const { lastIndex, lastMillis } = furthest!
    runs[runs.length - 1] = { ...run, lastIndex, lastMillis, sizeBytes: sumBytes([run, segment]) }
  }

  /** Adds the segments to the runs, and returns a fork if it finds one. */
  const scanBatch = Effect.fnUntraced(function* (batch: ReadonlyArray<Catalog.SegmentObject>) {
    // Include the end of the earlier batches, or a fork between two batches would go unnoticed.
    const segments = furthest === undefined ? batch : [furthest, ...batch]
    const fork = yield* Forks.find({ ...outline, segments }, read)
    segmentCount += batch.length
    for (const segment of batch) addToRuns(segment)
    return fork
  })

  const firstFork = yield* Listing.listSegments(store, outline.name, Listing.everything).pipe(
    Stream.grouped(segmentsPerBatch),
    Stream.mapEffect(scanBatch),
    Stream.filter((fork) => fork !== undefined),
    Stream.runHead
  )
  return firstFork._tag === "Some" ? undefined : { ...outline, segments: runs, segmentCount }
})
