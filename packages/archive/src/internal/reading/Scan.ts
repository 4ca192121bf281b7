/** Goes through the names of all segments of a history, without keeping them in memory. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as ObjectStore from "../../ObjectStore.ts"
import type * as Catalog from "../Catalog.ts"
import * as Forks from "../Forks.ts"
import * as Listing from "../Listing.ts"

export const sumBytes = (objects: ReadonlyArray<Catalog.Listed>): number =>
  objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)

/** A history with the number of its segments, which may have been joined. */
export interface Counted extends Catalog.Outline {
  readonly count: number
}

/** How many names of segments {@link scan} has in memory. */
const stepSegments = 5_000

/** Joins all segments that continue each other into one. Returns `undefined` as soon as it finds a fork. */
export const scan = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  outline: Catalog.Outline,
  read: Forks.ReadSegment
) {
  const joined: Array<Catalog.SegmentObject> = []
  let count = 0
  /** The segment that reaches furthest, which those of the next step must not contradict. */
  let furthest: Array<Catalog.SegmentObject> = []
  const step = Effect.fnUntraced(function* (segments: ReadonlyArray<Catalog.SegmentObject>) {
    const fork = yield* Forks.find({ ...outline, segments: [...furthest, ...segments] }, read)
    count += segments.length
    for (const segment of segments) {
      const run = joined.at(-1)
      if (segment.lastIndex > (run?.lastIndex ?? 0)) furthest = [segment]
      if (run === undefined || segment.firstIndex > run.lastIndex + 1) joined.push(segment)
      else {
        const { lastIndex, lastMillis } = furthest[0]!
        joined[joined.length - 1] = { ...run, lastIndex, lastMillis, sizeBytes: sumBytes([run, segment]) }
      }
    }
    return fork
  })
  const fork = yield* Listing.listSegments(store, outline.name, Listing.everything).pipe(
    Stream.grouped(stepSegments),
    Stream.mapEffect(step),
    Stream.filter((found) => found !== undefined),
    Stream.runHead
  )
  return fork._tag === "Some" ? undefined : { ...outline, segments: joined, count }
})
