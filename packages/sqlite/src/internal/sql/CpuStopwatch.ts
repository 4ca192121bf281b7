/**
 * A stopwatch for the CPU time of this thread. When a slow query runs out of time, its CPU time tells whether
 * the query is expensive, or whether the host has starved it.
 *
 * It is not in `Stopwatch.ts`, because that file is bundled into the child process, which cannot import the
 * core.
 */
import { Starvation } from "@effect-raft/core/unstable"
import type { Stopwatch } from "./Stopwatch.ts"

/**
 * Advances only while this thread runs on a CPU. Each reading is a system call, so use it only for slow
 * statements.
 */
export let cpuStopwatch: Stopwatch = { now: () => Starvation.readCpuMillis()! }

/** Lets a test replace the stopwatch for the whole process, until it calls the returned function. */
export const replace = (now: () => number): (() => void) => {
  const previous = cpuStopwatch
  cpuStopwatch = { now }
  return () => {
    cpuStopwatch = previous
  }
}
