/**
 * Lists only as much of an archive as a task needs. A week of steady writes leaves 800,000 segments, but only
 * 80 backups. So every task begins with the _outline_, which leaves the segments out, and then lists those
 * between a few backups.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Catalog from "./Catalog.ts"
import * as Keys from "./Keys.ts"
import type { ObjectInfo, Service } from "./stores/Service.ts"

type Store = Pick<Service, "list">

/**
 * The objects with this prefix, but only the first segment of each history. The listing skips ahead only when
 * it has seen that segment, so if it reaches a key, it has missed no history before that key.
 */
export const listOutline = Effect.fnUntraced(function* (store: Store, prefix: string) {
  const parts: Array<ReadonlyArray<ObjectInfo>> = []
  let after: string | undefined
  do {
    const objects = yield* store.list(prefix, after).pipe(
      Stream.takeUntil(({ key }) => Keys.skipSegments(key) !== undefined),
      Stream.runCollect
    )
    parts.push(objects)
    after = Keys.skipSegments(objects.at(-1)?.key ?? "")
  } while (after !== undefined)
  return parts.flat()
})

/** Selects the segments whose first index is from `from` to `to`. */
export interface Window {
  readonly from: number
  readonly to: number
}

export const everything: Window = { from: 0, to: Infinity }

export const listSegments = (store: Store, history: string, { from, to }: Window) =>
  store.list(`${history}/segments/`, Keys.toSegmentPrefix(history, from)).pipe(
    Stream.chunks,
    Stream.map((page) => Catalog.toHistories(page)[0]?.segments ?? []),
    Stream.flattenIterable,
    Stream.takeWhile(({ firstIndex }) => firstIndex <= to)
  )

/** Enough to see where a history ends. The segment that continues the newest backup may begin before it. */
export const toEnd = (backups: Catalog.History["backups"]): Window => ({
  from: backups.at(-2)?.lastIndex ?? 0,
  to: Infinity
})

/**
 * The segments from the backup before `target` to the one after it, with `withinMillis` more on each side.
 *
 * The window begins two backups earlier. The segment that continues a backup usually begins before it, and
 * after a change of leader it may begin before the previous backup too. The window ends one backup later,
 * because later segments confirm digests, and show whether a clock was wrong.
 */
export const around = (
  backups: Catalog.History["backups"],
  target: Catalog.Target,
  withinMillis = 0
): Window => {
  const base = backups.findLastIndex((each) => Catalog.compare(each.lastIndex, each.lastMillis, target) <= 0)
  const fromMillis = (backups[base]?.lastMillis ?? -Infinity) - withinMillis
  const toMillis = (backups[base + 1]?.lastMillis ?? Infinity) + withinMillis
  return {
    from: backups[backups.findLastIndex(({ lastMillis }) => lastMillis < fromMillis) - 1]?.lastIndex ?? 0,
    to: backups.find(({ lastMillis }) => lastMillis > toMillis)?.lastIndex ?? Infinity
  }
}
