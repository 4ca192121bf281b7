/**
 * The real clock, for measuring a synchronous statement and for its deadline. Virtual time stands still while
 * a statement runs, so by Effect's `Clock` an endless one would never end in a test.
 *
 * Waits between fibers use `Clock` instead. Never compare a reading of one clock with a reading of the other.
 */

export interface Stopwatch {
  /** In milliseconds. Only differences have a meaning. */
  readonly now: () => number
}

/**
 * It is `performance` itself, because a function around that would cost two more calls for each statement.
 */
// oxlint-disable-next-line no-restricted-globals -- this is the one place that reads it
export let stopwatch: Stopwatch = performance

/** For tests. It applies to the whole process, until the returned function is called. */
export const replace = (now: () => number): (() => void) => {
  const previous = stopwatch
  stopwatch = { now }
  return () => void (stopwatch = previous)
}
