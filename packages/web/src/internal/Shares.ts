/**
 * Finds the callers who take more than their share of a server. No queue behind the login or in front of it tells callers apart,
 * so each would give most of its turns to whoever sends the most. A caller that is alone never takes too much.
 *
 * A caller can crowd out the others in two places. If the process is short of CPU time, the port's queue is the bottleneck, and
 * the rate of its calls counts. If the handlers are slow, the queue is at the leader, and the number of its running calls counts.
 */

/** The counts are halved this often, so that they show the last few seconds. */
const halfLifeMillis = 1000

/** A caller with fewer recent calls, or fewer running ones, is within its share, however few the others make. */
const minCalls = 32
const minRunning = 8

/** Callers that are about equal must not take turns at being above the mean. */
const tolerance = 1.25

/** A call that takes this long has waited behind others. One caller may then have about as much work running. */
const slowMillis = 500

interface Usage {
  calls: number
  running: number
}

export const make = () => {
  const callers = new Map<string | null, Usage>()
  const total: Usage = { calls: 0, running: 0 }
  /** The answers in the current period of `slowMillis`, and in the one before it. */
  const answers = { current: 0, previous: 0, sinceMillis: -Infinity }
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

  const countAnswer = (nowMillis: number) => {
    const elapsedMillis = nowMillis - answers.sinceMillis
    if (elapsedMillis >= slowMillis) {
      answers.previous = (answers.current * slowMillis) / elapsedMillis
      answers.current = 0
      answers.sinceMillis = nowMillis
    }
    answers.current++
  }

  const usageOf = (id: string | null): Usage => {
    const usage = callers.get(id) ?? { calls: 0, running: 0 }
    callers.set(id, usage)
    return usage
  }

  const isAboveMean = (usage: Usage, key: keyof Usage, least: number) =>
    usage[key] > Math.max(least, (tolerance * total[key]) / callers.size)

  return {
    /** Counts a call, and says whether its caller takes too much. `isSaturated`: requests wait noticeably at the port. */
    isExcess: (id: string | null, nowMillis: number, isSaturated: boolean): boolean => {
      if (nowMillis - halvedMillis >= halfLifeMillis) decay(nowMillis)
      const usage = usageOf(id)
      usage.calls++
      total.calls++
      if (isSaturated && isAboveMean(usage, "calls", minCalls)) return true
      const maxRunning = Math.max(minRunning, answers.current, answers.previous)
      if (nowMillis >= slowUntilMillis || !isAboveMean(usage, "running", maxRunning)) return false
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
        if (isAnswered) countAnswer(nowMillis)
        if (isAnswered && nowMillis - beganMillis >= slowMillis) slowUntilMillis = nowMillis + halfLifeMillis
      }
    }
  }
}
