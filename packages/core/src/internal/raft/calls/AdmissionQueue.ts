/**
 * A queue of calls that are waiting for a busy resource. A waiting call has had no effect yet, so it can
 * safely be refused, or dropped when its caller leaves.
 *
 * While callers wait for their answers, calls are served in FIFO order, however long the queue is. But when
 * calls arrive faster than they can be served, FIFO is the worst order: the wait grows until it reaches the
 * callers' timeout, and then each call starts just before its caller gives up. So whenever a caller near the
 * front gives up, the next few picks go to the newest calls, which can still be answered in time. This is
 * known as adaptive LIFO.
 *
 * The queue does not know the callers' deadlines, so calls that are passed over stay queued. Once such a call
 * has waited twice as long as the callers who give up, they no longer trigger LIFO, and the call is served.
 * New calls are refused immediately only in a _flood_, when thousands are waiting and hundreds give up.
 * Holding them until their callers leave would then cost more than serving the others.
 */

/**
 * A call's place in an {@link AdmissionQueue}. It stays valid after the call has been taken, until the call
 * has ended.
 *
 * @since 0.1.0
 * @category models
 */
export interface Place<A> {
  readonly call: A
  /** When the call arrived, on the monotonic clock. */
  readonly arrivedMillis: number
  isWaiting: boolean
  older: Place<A> | undefined
  newer: Place<A> | undefined
}

/** A caller who leaves sooner than this is not a sign of overload. */
const minTimeoutMillis = 100

/**
 * With this many LIFO picks per abandoned call, at most a fifth of the picks go to callers who are about to
 * leave.
 */
const picksPerLoss = 4

/**
 * A flood starts when this many LIFO picks have accumulated. During a flood, only half as many new calls may
 * wait.
 */
const floodPicks = 512

/**
 * A flood ends when all callers have left, or `floodQuietMillis` after the last refusal. Refusals extend it
 * by at most `maxFloodMillis`, or it could sustain itself forever.
 */
const [floodQuietMillis, maxFloodMillis] = [1000, 10_000]

/**
 * A queue that is first come, first served while callers wait, and prefers the newest calls when callers give
 * up. It has no timer and no limit on its size: its owner calls `expire`, and checks `size` and `refusesNew`
 * before `add`.
 *
 * @since 0.1.0
 * @category models
 */
export class AdmissionQueue<A> {
  /** The number of waiting calls. */
  size = 0
  /** The call that has waited the longest. */
  oldest: Place<A> | undefined
  private newest: Place<A> | undefined
  private picksOfNewest = 0
  /** `newCalls` counts the waiting calls that arrived during the flood. */
  private readonly flood = { untilMillis: Number.NEGATIVE_INFINITY, latestMillis: 0, newCalls: 0 }
  private readonly onDropped: ((waitedMillis: number, call: A) => void) | undefined

  /**
   * `onDropped` is for monitoring: it is called for each waiting call whose caller gave up because the queue
   * was too long.
   */
  constructor(onDropped?: (waitedMillis: number, call: A) => void) {
    this.onDropped = onDropped
  }

  /**
   * Whether to refuse a new call: there is a flood, and enough recent calls are already waiting to fill the
   * next picks.
   */
  refusesNew(nowMillis: number): boolean {
    const { flood } = this
    if (nowMillis >= flood.untilMillis || flood.newCalls < floodPicks / 2) return false
    flood.untilMillis = Math.min(flood.latestMillis, nowMillis + floodQuietMillis)
    return true
  }

  add(call: A, arrivedMillis: number): Place<A> {
    const place = { call, arrivedMillis, isWaiting: true, older: this.newest, newer: undefined }
    if (this.newest === undefined) this.oldest = place
    else this.newest.newer = place
    this.newest = place
    this.size += 1
    this.flood.newCalls += 1
    return place
  }

  /** Removes the next call, so that the owner can start it. */
  take(): Place<A> | undefined {
    const place = this.picksOfNewest > 0 ? this.newest : this.oldest
    if (this.picksOfNewest > 0) {
      this.picksOfNewest -= 1
      this.flood.newCalls = Math.max(0, this.flood.newCalls - 1)
    }
    if (place !== undefined) this.remove(place)
    return place
  }

  /** Removes a call without counting it as a timeout. Returns `false` if it was no longer waiting. */
  remove(place: Place<A>): boolean {
    const { isWaiting, newer, older } = place
    if (!isWaiting) return false
    if (older === undefined) this.oldest = newer
    else older.newer = newer
    if (newer === undefined) this.newest = older
    else newer.older = older
    place.older = place.newer = undefined
    place.isWaiting = false
    this.size -= 1
    this.flood.newCalls = Math.min(this.flood.newCalls, this.size)
    if (this.size === 0) this.picksOfNewest = 0
    return true
  }

  /**
   * Records that the caller gave up, before or after its call was taken. If the call was still waiting,
   * removes it and returns `true`.
   */
  abandon(place: Place<A>, nowMillis: number): boolean {
    const waitedMillis = nowMillis - place.arrivedMillis
    const longestMillis = nowMillis - (this.oldest?.arrivedMillis ?? Number.NEGATIVE_INFINITY)
    const hasWaited = this.remove(place)
    if (hasWaited && this.size === 0) this.flood.untilMillis = Number.NEGATIVE_INFINITY
    if (waitedMillis < Math.max(minTimeoutMillis, longestMillis / 2)) return hasWaited
    this.passPicks(1)
    if (this.picksOfNewest >= floodPicks) {
      const { flood } = this
      if (nowMillis >= flood.untilMillis) flood.newCalls = 0
      flood.untilMillis = nowMillis + floodQuietMillis
      flood.latestMillis = nowMillis + maxFloodMillis
    }
    if (hasWaited) this.onDropped?.(waitedMillis, place.call)
    return hasWaited
  }

  /**
   * Removes the calls that arrived at `untilMillis` or earlier, for the owner to refuse. Their callers may
   * have left silently.
   */
  expire(untilMillis: number): Array<A> {
    const expired: Array<A> = []
    while (this.oldest !== undefined && this.oldest.arrivedMillis <= untilMillis) {
      expired.push(this.oldest.call)
      this.remove(this.oldest)
    }
    this.passPicks(expired.length)
    return expired
  }

  /** LIFO picks are capped, so that the queue returns to FIFO soon after callers stop giving up. */
  private passPicks(losses: number): void {
    const maxPicks = Math.floor(this.size / picksPerLoss)
    this.picksOfNewest = Math.min(maxPicks, this.picksOfNewest + losses * picksPerLoss)
  }
}
