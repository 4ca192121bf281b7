/**
 * Limits how often a message is logged, because a retrying peer or a port scanner would otherwise fill the
 * disk. Messages that count as repetitions of each other have the same _topic_.
 */

/**
 * Bounds the memory of a throttle, whose topics may be derived from what an unauthenticated client has sent.
 * When there are this many topics, all of them are forgotten.
 */
const maxTopics = 1024

/**
 * Call this for each message. It returns `undefined` if the message is to be omitted. Otherwise it returns
 * how many messages of the topic were omitted since the last one that was logged.
 */
export type LogThrottle = (topic: string, nowMillis: number) => number | undefined

interface Interval {
  readonly sinceMillis: number
  /** The messages in this interval so far, including those that were omitted. */
  count: number
}

/** Allows `maxMessages` of each topic in an interval, which starts with the first of them. */
export const make = (intervalMillis: number, maxMessages = 1): LogThrottle => {
  /** The latest interval of each topic. */
  const intervals = new Map<string, Interval>()
  return (topic, nowMillis) => {
    const latest = intervals.get(topic)
    if (latest !== undefined && nowMillis - latest.sinceMillis < intervalMillis) {
      latest.count += 1
      return latest.count > maxMessages ? undefined : 0
    }
    // This message begins a new interval, and reports what was omitted in the previous one.
    if (intervals.size >= maxTopics) intervals.clear()
    intervals.set(topic, { sinceMillis: nowMillis, count: 1 })
    return Math.max(0, (latest?.count ?? 0) - maxMessages)
  }
}
