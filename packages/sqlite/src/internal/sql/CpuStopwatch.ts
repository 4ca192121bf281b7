/**
 * Apart from `Stopwatch.ts`, because that is bundled into the child process, which cannot import the core.
 */
import { Starvation } from "@effect-raft/core/unstable"
import type { Stopwatch } from "./Stopwatch.ts"

/**
 * Runs only while this thread has a core. Each reading is a system call, so it is only for slow statements.
 */
export let cpuStopwatch: Stopwatch = { now: () => Starvation.readCpuMillis()! }

/** For tests. It applies to the whole process, until the returned function is called. */
export const replace = (now: () => number): (() => void) => {
  const previous = cpuStopwatch
  cpuStopwatch = { now }
  return () => void (cpuStopwatch = previous)
}
