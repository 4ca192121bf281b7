/**
 * The real clock, for measuring a synchronous statement and for its deadline. Virtual time stands still while a statement runs,
 * so by Effect's `Clock` an endless one would never end in a test.
 *
 * Waits between fibers use `Clock` instead. Never compare a reading of one clock with a reading of the other.
 */

export interface Stopwatch {
  /** In milliseconds. Only differences have a meaning. */
  readonly now: () => number
}

/** It is `performance` itself, because a function around that would cost two more calls for each statement. */
// oxlint-disable-next-line no-restricted-globals -- this is the one place that reads it
export let stopwatch: Stopwatch = performance

/** The CPU time that this thread has used. */
export const threadCpuMillis = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

/** Runs only while this thread has a core. Each reading is a system call, so it is only for slow statements. */
export let cpuStopwatch: Stopwatch = { now: threadCpuMillis }

/** For tests. It applies to the whole process, until the returned function is called. */
export const replace = (now: () => number, cpuNow = now): (() => void) => {
  const previous = [stopwatch, cpuStopwatch] as const
  stopwatch = { now }
  cpuStopwatch = { now: cpuNow }
  return () => void ([stopwatch, cpuStopwatch] = previous)
}
