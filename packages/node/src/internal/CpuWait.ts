/**
 * Measures how long this thread has been _waiting_: ready to run, but without a core, as happens under a CPU
 * limit. CPU time alone can't show that, because a thread that is blocked on a disk uses none either.
 * `ProblemList` uses the result to report a lack of CPU time, and to avoid blaming other causes for it.
 *
 * Only Linux reports the waiting time. On other systems the thread never seems to wait.
 */
import { Starvation } from "@effect-raft/core/unstable"
import * as Result from "effect/Result"
import { readFileSync } from "node:fs"

/** How long the thread has run and waited in total, as of the time `atMillis`. */
export interface Sample {
  readonly ranMillis: number
  readonly waitedMillis: number
  readonly atMillis: number
}

/**
 * The file's first two numbers are the time run and the time waited, in nanoseconds. Without the file, both
 * are 0.
 */
const readSchedstat = (): Sample => {
  const line = Result.getOrUndefined(Result.try(() => readFileSync("/proc/thread-self/schedstat", "utf8")))
  const [ranMillis = 0, waitedMillis = 0] = line?.split(" ").map((nanos) => Number(nanos) / 1e6) ?? []
  return { ranMillis, waitedMillis, atMillis: process.uptime() * 1000 }
}

/**
 * The waiting is averaged over this many seconds, so that the start of the process or a short burst of work
 * does not count as a lack of CPU time.
 */
const windowSeconds = 5

export type CpuWait = ReturnType<typeof make>

export const make = (readSample = readSchedstat) => {
  /** The latest samples, one for each second of the window, oldest first. Never empty. */
  const samples = [readSample()]
  return {
    /**
     * Takes a sample, and must be called once a second. Returns the percentage of the window that the thread
     * has spent waiting, or 0 until the first window is complete.
     */
    sample: (): number => {
      const now = readSample()
      samples.push(now)
      if (samples.length <= windowSeconds) return 0
      const oldest = samples.shift()!
      // Under a `TestClock`, the samples are only moments apart in real time, and a brief wait would give a
      // high percentage. So at least a whole window counts as elapsed.
      const elapsedMillis = Math.max(now.atMillis - oldest.atMillis, windowSeconds * 1000)
      return Math.round((100 * (now.waitedMillis - oldest.waitedMillis)) / elapsedMillis)
    },
    /**
     * Estimates how long a stall that has just ended would have lasted if the thread had not had to wait for
     * a core. Unless the thread was starved, the stall counts in full.
     */
    withoutCpuWait: (stallMillis: number): number => {
      // The latest sample may have been taken after the stall, so the measurement starts at the one before
      // it.
      const before = samples.at(-2) ?? samples[0]!
      const now = readSample()
      const ranMillis = now.ranMillis - before.ranMillis
      const waitedMillis = now.waitedMillis - before.waitedMillis
      const runnableMillis = ranMillis + waitedMillis
      if (!Starvation.isStarved(ranMillis, runnableMillis)) return stallMillis
      // Some of the waiting may have happened outside the stall, so subtracting all of it could leave too
      // little. Assume that the thread ran for at least the same share of the stall as it did overall.
      const minMillis = (stallMillis * ranMillis) / runnableMillis
      return Math.max(stallMillis - waitedMillis, minMillis)
    }
  }
}
