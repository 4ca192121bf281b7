/**
 * How long the event loop of this process was held, in all and by the program alone.
 *
 * The collector holds it, too, longer the more objects are alive. So its share of each time that
 * the loop stood still is counted apart.
 */
import * as NodePerfHooks from "node:perf_hooks"

/** A span of time, in milliseconds of `performance.now()`. */
export interface Span {
  readonly start: number
  readonly end: number
}

export interface LongestHold {
  readonly longestHoldMillis: number
  /** The same of the time that no collection took. */
  readonly longestOwnHoldMillis: number
}

const everyMillis = 1

/** Watches until the function is called that it gives. */
export const watch = (): (() => LongestHold) => {
  const holds: Array<Span> = []
  let due = performance.now() + everyMillis
  const timer = setInterval(() => {
    const now = performance.now()
    if (now > due + everyMillis) holds.push({ start: due, end: now })
    due = now + everyMillis
  }, everyMillis)
  const collections: Array<Span> = []
  const note = (entries: ReadonlyArray<NodePerfHooks.PerformanceEntry>): void => {
    for (const { duration, startTime } of entries) {
      collections.push({ start: startTime, end: startTime + duration })
    }
  }
  const observer = new NodePerfHooks.PerformanceObserver((list) => note(list.getEntries()))
  observer.observe({ entryTypes: ["gc"] })
  return () => {
    clearInterval(timer)
    note(observer.takeRecords())
    observer.disconnect()
    return longest(holds, collections)
  }
}

/** The longest of `holds`, with and without the part of each that lies in `collections`. */
export const longest = (holds: ReadonlyArray<Span>, collections: ReadonlyArray<Span>): LongestHold => {
  let longestHoldMillis = 0
  let longestOwnHoldMillis = 0
  for (const hold of holds) {
    const millis = hold.end - hold.start
    const collecting = collections.reduce((sum, collection) => sum + common(hold, collection), 0)
    longestHoldMillis = Math.max(longestHoldMillis, millis)
    longestOwnHoldMillis = Math.max(longestOwnHoldMillis, millis - collecting)
  }
  return { longestHoldMillis, longestOwnHoldMillis }
}

const common = (one: Span, other: Span): number =>
  Math.max(0, Math.min(one.end, other.end) - Math.max(one.start, other.start))
