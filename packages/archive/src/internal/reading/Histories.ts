/**
 * Implements `Archive.summarize` and `Archive.list`, which tell what an archive contains, for each history
 * (one cluster's backups and log segments).
 *
 * An old history can have hundreds of thousands of segments. So `summarize` lists only the last ones, while
 * `list` goes through the names of all, and can therefore find the gaps.
 */
import * as Effect from "effect/Effect"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import type { ArchiveError } from "./ArchiveError.ts"
import * as Download from "./Download.ts"
import * as Reader from "./Reader.ts"
import { type Counted, scan, sumBytes } from "./Scan.ts"

/**
 * An overview of one history: everything that one cluster has uploaded to the archive. A restored or
 * recovered cluster has a history of its own. If a cluster with copied disks has written to the same history,
 * each branch of that fork is listed as a separate history: `NAME~1` and `NAME~2`.
 *
 * @since 0.1.0
 * @category models
 */
export interface HistorySummary {
  readonly name: string
  /**
   * From the oldest backup to the last archived entry, with times in milliseconds since the epoch. It may
   * contain gaps. `null` if there is no backup, so that nothing can be restored.
   */
  readonly span: Catalog.Range | null
  /** The number of backups. */
  readonly backups: number
  /**
   * Whether this history has been restored with the setting `restore`, which works only once for each
   * history.
   */
  readonly isSpent: boolean
}

/**
 * A history whose segments have all been listed.
 *
 * @since 0.1.0
 * @category models
 */
export interface HistoryInfo extends HistorySummary {
  /** The inclusive ranges that can be exported, oldest first. There is a gap between any two ranges. */
  readonly ranges: ReadonlyArray<Catalog.Range>
  /** The number of segments, the objects that hold the log. */
  readonly segments: number
  /** The total size of the backups and segments. */
  readonly sizeBytes: number
}

/** `history` must include its last segments, as those from `Reader.readEnds` do. */
export const toSummary = (history: Catalog.Outline): HistorySummary => {
  const { backups, isSpent, name } = history
  const [oldest] = backups
  const { lastIndex, lastMillis } = Catalog.findEnd(history)
  return {
    name,
    span: oldest
      ? { firstIndex: oldest.lastIndex, firstMillis: oldest.lastMillis, lastIndex, lastMillis }
      : null,
    backups: backups.length,
    isSpent
  }
}

/**
 * The histories of an archive and their times; the one with the newest entry comes last. It lists only the
 * segments near each history's end, so it is quick however old the archive is.
 *
 * **Example**
 *
 * ```ts
 * import { Archive, ObjectStore } from "@effect-raft/archive"
 * import { Console, Effect } from "effect"
 *
 * const program = Effect.gen(function* () {
 *   const store = yield* ObjectStore.open("file:/mnt/archive/shop")
 *   for (const history of yield* Archive.summarize(store)) {
 *     yield* Console.log(history.name, history.span)
 *   }
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category reading
 */
export const summarize = Effect.fnUntraced(function* (
  store: ObjectStore.Service
): Effect.fn.Return<ReadonlyArray<HistorySummary>, ArchiveError | ObjectStore.ObjectStoreError> {
  const outlines = yield* Reader.readOutlines(store)
  const histories = yield* Reader.readEnds(store, outlines)
  return histories.map(toSummary)
})

/**
 * Like {@link summarize}, but also finds the gaps. For that it lists every segment, which takes minutes for a
 * week of steady writes in S3. Its memory use doesn't grow with the number of segments, unless a history has
 * a fork. It downloads only the few segments that overlap, so it does not check the archive for damage.
 *
 * **Example**
 *
 * ```ts
 * import { Archive, ObjectStore } from "@effect-raft/archive"
 * import { Console, Effect } from "effect"
 *
 * const program = Effect.gen(function* () {
 *   const store = yield* ObjectStore.open("file:/mnt/archive/shop")
 *   for (const history of yield* Archive.list(store)) {
 *     yield* Console.log(history.name, history.ranges)
 *   }
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 * @category reading
 */
export const list = Effect.fnUntraced(function* (
  store: ObjectStore.Service
): Effect.fn.Return<ReadonlyArray<HistoryInfo>, ArchiveError | ObjectStore.ObjectStoreError> {
  const histories: Array<Counted> = []
  for (const outline of yield* Reader.readOutlines(store)) {
    const scanned = yield* scan(store, outline, (object) => Download.readSegment(store, object))
    if (scanned !== undefined) {
      histories.push(scanned)
      continue
    }
    // The scan has found a fork. Telling its branches apart takes the names of all segments at once.
    const branches = yield* Reader.readBranches(store, outline)
    for (const branch of branches) histories.push({ ...branch, segmentCount: branch.segments.length })
  }
  return histories.sort(Catalog.byEnd).map((history) => ({
    ...toSummary(history),
    ranges: Catalog.findRanges(history),
    segments: history.segmentCount,
    sizeBytes: sumBytes(history.backups) + sumBytes(history.segments)
  }))
})
