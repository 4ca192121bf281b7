/**
 * The real clock, for measuring a synchronous statement and for its deadline. Effect's `Clock` would not do:
 * in a test, its virtual time stands still while a statement runs, so an endless statement would never reach
 * its deadline.
 *
 * Waits between fibers do use `Clock`. Never compare a reading of one clock with a reading of the other.
 */

export interface Stopwatch {
  /** In milliseconds. Only differences have a meaning. */
  readonly now: () => number
}

/**
 * Unless a test has replaced it, this is `performance` itself. The clock is read twice for each statement, so
 * a wrapper would cost two more calls.
 */
// oxlint-disable-next-line no-restricted-globals -- this is the one place that reads it
export let stopwatch: Stopwatch = performance

/**
 * Replaces the clock for a test. That applies to the whole process, until the returned function is called.
 */
export const replace = (now: () => number): (() => void) => {
  const previous = stopwatch
  stopwatch = { now }
  return () => {
    stopwatch = previous
  }
}
