/**
 * Limits how often a message is logged, because a retrying peer or a port scanner would otherwise fill the
 * disk.
 */

/** Topics may come from strangers, so all are forgotten when there are this many. */
const maxTopics = 1024

/**
 * Returns `undefined` if the message is to be omitted, and otherwise how many of its topic were omitted just
 * before it.
 */
export type LogThrottle = (topic: string, nowMillis: number) => number | undefined

/** Allows `maxMessages` of each topic in an interval, which starts with the first of them. */
export const make = (intervalMillis: number, maxMessages = 1): LogThrottle => {
  const intervals = new Map<string, { readonly sinceMillis: number; count: number }>()
  return (topic, nowMillis) => {
    const last = intervals.get(topic)
    if (last !== undefined && nowMillis - last.sinceMillis < intervalMillis)
      return ++last.count > maxMessages ? undefined : 0
    if (intervals.size >= maxTopics) intervals.clear()
    intervals.set(topic, { sinceMillis: nowMillis, count: 1 })
    return Math.max(0, (last?.count ?? 0) - maxMessages)
  }
}
