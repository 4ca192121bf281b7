/**
 * Measures how long this thread was ready to run, but had no core, as under a CPU limit. CPU time can't tell
 * that from a thread that is blocked on a disk. Only Linux reports it; elsewhere the thread never seems to
 * wait.
 */
import { Starvation } from "@effect-raft/core/unstable"
import * as Result from "effect/Result"
import { readFileSync } from "node:fs"

/** The totals of the thread so far. */
export interface Sample {
  readonly ranMillis: number
  readonly waitedMillis: number
  readonly atMillis: number
}

const readSchedstat = (): Sample => {
  const line = Result.getOrUndefined(Result.try(() => readFileSync("/proc/thread-self/schedstat", "utf8")))
  const [ranMillis = 0, waitedMillis = 0] = line?.split(" ").map((nanos) => Number(nanos) / 1e6) ?? []
  return { ranMillis, waitedMillis, atMillis: process.uptime() * 1000 }
}

/** A start or a burst of work must not count as a lack of CPU time. */
const windowSamples = 5

export type CpuWait = ReturnType<typeof make>

export const make = (read = readSchedstat) => {
  const samples = [read()]
  return {
    /** Call it every second. Returns the percentage of the last five that the thread has waited. */
    sample: (): number => {
      const now = read()
      if (samples.push(now) <= windowSamples) return 0
      const then = samples.shift()!
      // Under a `TestClock` the samples are only moments apart.
      const millis = Math.max(now.atMillis - then.atMillis, windowSamples * 1000)
      return Math.round((100 * (now.waitedMillis - then.waitedMillis)) / millis)
    },
    /** See `Problems.List`. The latest sample may be younger than the stall, so the one before is used. */
    withoutCpuWait: (millis: number): number => {
      const [then, now] = [samples.at(-2) ?? samples[0]!, read()]
      const [ran, waited] = [now.ranMillis - then.ranMillis, now.waitedMillis - then.waitedMillis]
      if (!Starvation.isStarved(ran, ran + waited)) return millis
      // Not all of the waiting was in the stall, so work in it gets at least its share.
      return Math.max(millis - waited, (millis * ran) / (ran + waited))
    }
  }
}
