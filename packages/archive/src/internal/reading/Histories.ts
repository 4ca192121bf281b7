/**
 * Tells what an archive contains: quickly from the ends of its histories, or exactly from all their names.
 */
import * as Effect from "effect/Effect"
import type * as ObjectStore from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import type { ArchiveError } from "./ArchiveError.ts"
import * as Reader from "./Reader.ts"
import { type Counted, scan, sumBytes } from "./Scan.ts"

/**
 * The objects of one cluster. A restored or recovered cluster has a history of its own. If a cluster with
 * copied disks has written to the same history, each branch of that fork is listed as a separate history:
 * `NAME~1` and `NAME~2`.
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
  readonly backups: number
  /** Whether the setting `restore` has already been used for this history, and so refuses it. */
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
  readonly segments: number
  readonly sizeBytes: number
}

export const toSummary = (history: Catalog.Outline): HistorySummary => {
  const { backups, isSpent, name } = history
  const [first] = backups
  const { lastIndex, lastMillis } = Catalog.findEnd(history)
  return {
    name,
    span: first
      ? { firstIndex: first.lastIndex, firstMillis: first.lastMillis, lastIndex, lastMillis }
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
  return (yield* Reader.readEnds(store, yield* Reader.readOutlines(store))).map(toSummary)
})

/**
 * Like {@link summarize}, but also finds the gaps. For that it lists every segment, which takes minutes for a
 * week of steady writes in S3. Its memory doesn't grow with their number, unless a history has a fork. It
 * reads only the few segments that overlap, so it does not check for damage.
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
    const scanned = yield* scan(store, outline, (object) => Reader.readSegment(store, object))
    if (scanned !== undefined) histories.push(scanned)
    else
      for (const branch of yield* Reader.readBranches(store, outline))
        histories.push({ ...branch, count: branch.segments.length })
  }
  return histories.sort(Catalog.byEnd).map((history) => ({
    ...toSummary(history),
    ranges: Catalog.findRanges(history),
    segments: history.count,
    sizeBytes: sumBytes(history.backups) + sumBytes(history.segments)
  }))
})
