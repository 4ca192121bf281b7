/**
 * The queue in which calls wait for a resource that is busy. A call that waits here has had no effect, so it can be dropped
 * when its caller leaves, and refused with certainty.
 *
 * Calls are served in the order of their arrival, however long the queue is, as long as their callers wait for the answers.
 * When more calls arrive than can be served, that order is the worst: the wait grows until it is as long as the callers'
 * timeout, and then each call starts just before its caller gives up. So each caller who gives up near the front passes a few
 * turns to the newest calls, which can still be answered in time. This is known as adaptive LIFO.
 *
 * The queue cannot know who is patient, so the calls that are passed over stay. One that has outlasted the others twice over makes
 * their losses stop counting, and so gets its turn. Only in a *flood*, when thousands wait and hundreds give up, are new calls refused
 * at once, because keeping them until their callers leave would cost more than serving the others.
 */

/**
 * A call's place in an {@link AdmissionQueue}. It stays valid after the call has been taken, until the call has ended.
 *
 * @category models
 * @since 0.1.0
 */
export interface Place<A> {
  readonly call: A
  /** When the call arrived, on the monotonic clock. */
  readonly arrivedMillis: number
  isWaiting: boolean
  older: Place<A> | undefined
  newer: Place<A> | undefined
}

/** A caller who leaves sooner than this says nothing about the queue. */
const minTimeoutMillis = 100

/** With this many turns for each lost call, at most a fifth of the turns go to callers who are about to leave. */
const turnsPerLoss = 4

/** It is a flood when so many turns are saved up. Then only half as many new calls may wait. */
const floodTurns = 512

/** A flood ends when all callers have left, or this long after the last refusal. Its own refusals can't keep it going for longer than the second time. */
const [floodQuietMillis, maxFloodMillis] = [1000, 10_000]

/**
 * A queue that is first come, first served while callers wait, and prefers the newest calls when callers give up.
 * It has no timer and no limit on its size: its owner calls `expire`, and checks `size` and `refusesNew` before `add`.
 *
 * @category models
 * @since 0.1.0
 */
export class AdmissionQueue<A> {
  /** The number of waiting calls. */
  size = 0
  /** The call that has waited the longest. */
  oldest: Place<A> | undefined
  private newest: Place<A> | undefined
  private turnsOfNewest = 0
  /** `newCalls` are the waiting calls that have arrived during the flood. */
  private readonly flood = { untilMillis: Number.NEGATIVE_INFINITY, latestMillis: 0, newCalls: 0 }
  private readonly onDropped: ((waitedMillis: number, call: A) => void) | undefined

  /** `onDropped` is for the operator: it hears of each waiting call whose caller has left because the queue was too long. */
  constructor(onDropped?: (waitedMillis: number, call: A) => void) {
    this.onDropped = onDropped
  }

  /** Whether a new call should be refused, because there is a flood, and enough recent calls wait for the next turns. */
  refusesNew(nowMillis: number): boolean {
    const { flood } = this
    if (nowMillis >= flood.untilMillis || flood.newCalls < floodTurns / 2) return false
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

  /** Removes the call that is next, in order to start it. */
  take(): Place<A> | undefined {
    const place = this.turnsOfNewest > 0 ? this.newest : this.oldest
    if (this.turnsOfNewest > 0) {
      this.turnsOfNewest -= 1
      this.flood.newCalls = Math.max(0, this.flood.newCalls - 1)
    }
    if (place !== undefined) this.remove(place)
    return place
  }

  /** Removes a call without a conclusion about its caller's timeout. Returns `false` if it does not wait any more. */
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
    if (this.size === 0) this.turnsOfNewest = 0
    return true
  }

  /** The caller has given up, while its call waited or after it was taken. Returns `true` if it waited, and is now removed. */
  abandon(place: Place<A>, nowMillis: number): boolean {
    const waitedMillis = nowMillis - place.arrivedMillis
    const longestMillis = nowMillis - (this.oldest?.arrivedMillis ?? Number.NEGATIVE_INFINITY)
    const hasWaited = this.remove(place)
    if (hasWaited && this.size === 0) this.flood.untilMillis = Number.NEGATIVE_INFINITY
    if (waitedMillis < Math.max(minTimeoutMillis, longestMillis / 2)) return hasWaited
    this.passTurns(1)
    if (this.turnsOfNewest >= floodTurns) {
      const { flood } = this
      if (nowMillis >= flood.untilMillis) flood.newCalls = 0
      flood.untilMillis = nowMillis + floodQuietMillis
      flood.latestMillis = nowMillis + maxFloodMillis
    }
    if (hasWaited) this.onDropped?.(waitedMillis, place.call)
    return hasWaited
  }

  /** Removes the calls that arrived at `untilMillis` or earlier, for the owner to refuse. Their callers may have left silently. */
  expire(untilMillis: number): Array<A> {
    const expired: Array<A> = []
    while (this.oldest !== undefined && this.oldest.arrivedMillis <= untilMillis) {
      expired.push(this.oldest.call)
      this.remove(this.oldest)
    }
    this.passTurns(expired.length)
    return expired
  }

  /** So few turns are saved up that the order is back to normal soon after the last loss. */
  private passTurns(losses: number): void {
    const maxTurns = Math.floor(this.size / turnsPerLoss)
    this.turnsOfNewest = Math.min(maxTurns, this.turnsOfNewest + losses * turnsPerLoss)
  }
}
