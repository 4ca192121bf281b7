/**
 * Finds the callers who take more than their share of a server, which refuses them while it is saturated. The port's queue comes before the login, so it
 * cannot tell callers apart, and would give most of its turns to whoever sends the most.
 */

/** The counts are halved this often, so that they show the last few seconds. */
const halfLifeMillis = 1000

/** A caller with fewer recent calls is within its share, however few the others make. */
const minCalls = 32

/** Callers that are about equal must not take turns at being above the mean. */
const tolerance = 1.25

/** Returns a function that counts a call, and says whether its caller has made too many. A caller that is alone never has. */
export const make = () => {
  const counts = new Map<string | null, number>()
  let total = 0
  let halvedMillis = -Infinity

  const decay = (nowMillis: number) => {
    const factor = 0.5 ** ((nowMillis - halvedMillis) / halfLifeMillis)
    halvedMillis = nowMillis
    total = 0
    for (const [id, count] of counts) {
      if (count * factor < 1 / 8) counts.delete(id)
      else {
        counts.set(id, count * factor)
        total += count * factor
      }
    }
  }

  return (id: string | null, nowMillis: number): boolean => {
    if (nowMillis - halvedMillis >= halfLifeMillis) decay(nowMillis)
    const count = (counts.get(id) ?? 0) + 1
    counts.set(id, count)
    total++
    return count > Math.max(minCalls, (tolerance * total) / counts.size)
  }
}
