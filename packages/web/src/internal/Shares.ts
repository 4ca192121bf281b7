/**
 * Finds the callers who take more than their share of a server. No queue behind the login or in front of it
 * tells callers apart, so each would give most of its capacity to whoever sends the most. A caller that is
 * alone never takes too much.
 *
 * A caller can crowd out the others in two places. If the process is short of CPU time, the port's queue is
 * the bottleneck, and the rate of its calls counts. If the handlers are slow, the queue is at the leader, and
 * the number of its running calls counts.
 */
import { ConcurrencyLimit } from "@effect-raft/core/unstable"

/** The counts are halved this often, so that they show the last few seconds. */
const halfLifeMillis = 1000

/**
 * A caller with fewer recent calls, or fewer running ones, is within its share, however few the others make.
 */
const minCalls = 32
const minRunning = 8

/** Callers that are about equal must not take turns at being above the mean. */
const tolerance = 1.25

/** A call that takes this long has waited behind others. */
const slowMillis = 500

interface Usage {
  calls: number
  running: number
}

export const make = () => {
  const callers = new Map<string | null, Usage>()
  const total: Usage = { calls: 0, running: 0 }
  let latestMillis = 0
  /** What one caller may have running while calls are slow. */
  const limit = new ConcurrencyLimit(() => latestMillis, minRunning)
  let halvedMillis = -Infinity
  let slowUntilMillis = -Infinity

  const decay = (nowMillis: number) => {
    const factor = 0.5 ** ((nowMillis - halvedMillis) / halfLifeMillis)
    halvedMillis = nowMillis
    total.calls = 0
    for (const [id, usage] of callers) {
      usage.calls *= factor
      if (usage.calls < 1 / 8 && usage.running === 0) callers.delete(id)
      else total.calls += usage.calls
    }
  }

  const usageOf = (id: string | null): Usage => {
    const usage = callers.get(id) ?? { calls: 0, running: 0 }
    callers.set(id, usage)
    return usage
  }

  const isAboveMean = (usage: Usage, key: keyof Usage) => usage[key] > (tolerance * total[key]) / callers.size

  return {
    /**
     * Counts a call, and says whether its caller takes too much. `isSaturated`: requests wait noticeably at
     * the port.
     */
    isExcess: (id: string | null, nowMillis: number, isSaturated: boolean): boolean => {
      if (nowMillis - halvedMillis >= halfLifeMillis) decay(nowMillis)
      const usage = usageOf(id)
      usage.calls++
      total.calls++
      if (isSaturated && usage.calls > minCalls && isAboveMean(usage, "calls")) return true
      latestMillis = nowMillis
      if (limit.allows(usage.running) || nowMillis >= slowUntilMillis || !isAboveMean(usage, "running"))
        return false
      // The calls are quick again only because of these refusals.
      slowUntilMillis = nowMillis + halfLifeMillis
      return true
    },
    /** A call runs. Returns the function to call when it has ended. */
    begin: (id: string | null, beganMillis: number) => {
      const usage = usageOf(id)
      usage.running++
      total.running++
      return (nowMillis: number, isAnswered: boolean): void => {
        usage.running--
        total.running--
        if (isAnswered) limit.onAnswered()
        if (isAnswered && nowMillis - beganMillis >= slowMillis) slowUntilMillis = nowMillis + halfLifeMillis
      }
    }
  }
}
