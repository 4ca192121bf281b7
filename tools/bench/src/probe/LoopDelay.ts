/**
 * How long the event loop of this process was blocked, in all and by its own code alone.
 *
 * The garbage collector blocks it, too, longer the more objects are alive. So its share of each time that
 * the loop stood still is counted apart.
 */
import * as NodePerfHooks from "node:perf_hooks"

/** A span of time, in milliseconds of `performance.now()`. */
export interface Span {
  readonly start: number
  readonly end: number
}

export interface LongestDelay {
  readonly longestDelayMillis: number
  /** The same of the time that no collection took. */
  readonly longestOwnDelayMillis: number
}

const everyMillis = 1

/** Watches until the returned function is called. */
export const watch = (): (() => LongestDelay) => {
  const delays: Array<Span> = []
  let due = performance.now() + everyMillis
  const timer = setInterval(() => {
    const now = performance.now()
    if (now > due + everyMillis) delays.push({ start: due, end: now })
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
    return longest(delays, collections)
  }
}

/** The longest of `delays`, with and without the part of each that lies in `collections`. */
export const longest = (delays: ReadonlyArray<Span>, collections: ReadonlyArray<Span>): LongestDelay => {
  let longestDelayMillis = 0
  let longestOwnDelayMillis = 0
  for (const delay of delays) {
    const millis = delay.end - delay.start
    const collecting = collections.reduce((sum, collection) => sum + common(delay, collection), 0)
    longestDelayMillis = Math.max(longestDelayMillis, millis)
    longestOwnDelayMillis = Math.max(longestOwnDelayMillis, millis - collecting)
  }
  return { longestDelayMillis, longestOwnDelayMillis }
}

const common = (one: Span, other: Span): number =>
  Math.max(0, Math.min(one.end, other.end) - Math.max(one.start, other.start))
