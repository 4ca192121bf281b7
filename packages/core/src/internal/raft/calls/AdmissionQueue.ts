/**
 * The queue in which calls wait for a resource that is busy. A call that waits here has had no effect, so it can be dropped
 * when its caller leaves, and refused with certainty.
 *
 * Calls are served in the order of their arrival, however long the queue is, as long as their callers wait for the answers.
 * When more calls arrive than can be served, that order is the worst: the wait grows until it is as long as the callers'
 * patience, and then each call starts just before its caller gives up. The queue notices this because it loses about as many
 * calls as are answered. It then *sheds*: for a while it refuses every call that has waited for a quarter of that patience, so
 * the newer calls get their turn in time. This is the idea of CoDel (Nichols and Jacobson, 2012), with a delay that is learned
 * from the callers.
 *
 * Only lost calls begin the shedding, and its own refusals prolong it at most up to a limit. Otherwise a fixed number of patient
 * callers, which come back after each refusal, would keep it going for ever.
 */
import { PendingCalls } from "./PendingCalls.ts"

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
  readonly id: number
}

/** A call that has waited for less than this is never shed, however impatient other callers are. */
const minWaitMillis = 100

/** How a queue sheds. */
export interface Shedding {
  /** A call may wait for this share of the time after which callers have given up. */
  readonly shareOfPatience: number
  /** It ends when nothing was lost or refused for as long as that patience, and at the latest after so many times as long. */
  readonly maxPeriods: number
}

const defaultShedding: Shedding = { shareOfPatience: 1 / 4, maxPeriods: 1 }

/** An answer makes up for this many lost calls. So the queue sheds when it loses more than a third of its calls. */
const lossesPerAnswer = 1 / 2

/**
 * Some calls may be lost at once without a consequence, as when one client closes: this share of the waiting ones, or as many as
 * the answers of the last period make up for.
 */
const toleratedShare = 1 / 16
const answersPeriodMillis = 1000

/** A caller who has waited for longer says no more about overload, and must not make the queue shed for minutes. */
const maxPatienceMillis = 10_000

/**
 * A queue that is first come, first served while callers wait, and prefers the newer calls when callers give up.
 * It has no timer and no limit on its size: its owner calls `takeOverdue`, and checks `size` before `add`.
 *
 * @category models
 * @since 0.1.0
 */
export class AdmissionQueue<A> {
  private readonly places = new PendingCalls<Place<A>>()
  private readonly maxWaitMillis: number
  private readonly options: Shedding
  private nextId = 0
  /** How many more calls may be lost before the queue sheds. */
  private tolerance = 0
  private readonly answers = { sinceMillis: 0, current: 0, previous: 0 }
  private shedding = {
    waitMillis: 0,
    periodMillis: 0,
    untilMillis: Number.NEGATIVE_INFINITY,
    latestMillis: 0
  }

  /** No call waits for longer than `maxWaitMillis`. */
  constructor(maxWaitMillis: number, options = defaultShedding) {
    this.options = options
    this.maxWaitMillis = maxWaitMillis
  }

  /** The number of waiting calls. */
  get size(): number {
    return this.places.size
  }

  add(call: A, nowMillis: number): Place<A> {
    const place = { call, arrivedMillis: nowMillis, id: this.nextId++ }
    this.places.add(place)
    const { answers } = this
    if (nowMillis - answers.sinceMillis >= answersPeriodMillis) {
      answers.previous = (answers.current * answersPeriodMillis) / (nowMillis - answers.sinceMillis)
      answers.current = 0
      answers.sinceMillis = nowMillis
    }
    return place
  }

  /** The call that is next, which stays in the queue. */
  peek(): Place<A> | undefined {
    return this.places.oldest()
  }

  /** Removes the call that is next, in order to start it. Call `takeOverdue` first. */
  take(): Place<A> | undefined {
    const place = this.places.oldest()
    return place && this.places.take(place.id)
  }

  /** Removes a call without a conclusion about its caller's patience. Returns `false` if it does not wait any more. */
  remove(place: Place<A>): boolean {
    return this.places.take(place.id) !== undefined
  }

  /** Calls have been answered while their callers were still there. */
  onAnswered(count = 1): void {
    this.tolerance += count * lossesPerAnswer
    this.answers.current += count
  }

  /** The caller has given up, while its call waited or after it was taken. Returns `true` if it waited, and is now removed. */
  onAbandoned(place: Place<A>, nowMillis: number): boolean {
    const hasWaited = this.remove(place)
    this.onLost(nowMillis - place.arrivedMillis, nowMillis)
    return hasWaited
  }

  /** How long a call may wait at the moment. */
  waitLimitMillis(nowMillis: number): number {
    return nowMillis < this.shedding.untilMillis ? this.shedding.waitMillis : this.maxWaitMillis
  }

  /** Removes the calls that have waited for too long. The owner refuses them. */
  takeOverdue(nowMillis: number): Array<A> {
    const overdue: Array<A> = []
    for (let place = this.peek(); place !== undefined; place = this.peek()) {
      const waitedMillis = nowMillis - place.arrivedMillis
      if (waitedMillis < this.waitLimitMillis(nowMillis)) break
      this.remove(place)
      overdue.push(place.call)
      if (waitedMillis >= this.maxWaitMillis) this.onLost(this.maxWaitMillis, nowMillis)
    }
    if (overdue.length > 0) this.keepShedding(nowMillis)
    return overdue
  }

  /**
   * For an owner that knows how fast the queue moves: whether a new call would be shed before its turn. Refusing it at once is
   * much cheaper, because a call that has waited has survived garbage collections.
   */
  shedsNewCall(nowMillis: number, callsPerMilli: number): boolean {
    const { untilMillis, waitMillis } = this.shedding
    if (nowMillis >= untilMillis || this.size <= callsPerMilli * waitMillis) return false
    // After an idle time the measured rate is near zero, so the queue must also have shown that it is slow.
    if (nowMillis - this.peek()!.arrivedMillis < waitMillis / 2) return false
    this.keepShedding(nowMillis)
    return true
  }

  /** For callers that state their deadline: a new call could not be answered within `patienceMillis`, and so is lost already. */
  onHopeless(patienceMillis: number, nowMillis: number): void {
    this.onLost(patienceMillis, nowMillis)
  }

  private keepShedding(nowMillis: number): void {
    const { latestMillis, periodMillis, untilMillis } = this.shedding
    if (nowMillis < untilMillis) this.shedding.untilMillis = Math.min(latestMillis, nowMillis + periodMillis)
  }

  private onLost(waitedMillis: number, nowMillis: number): void {
    // A caller that leaves long before its turn wastes nothing, and says nothing about the calls at the front.
    const oldest = this.peek()
    if (oldest === undefined || waitedMillis < (nowMillis - oldest.arrivedMillis) / 2) return
    const maxTolerance = 1 + Math.max(this.size * toleratedShare, this.answers.previous * lossesPerAnswer)
    this.tolerance = Math.min(this.tolerance, maxTolerance) - 1
    if (this.tolerance >= 0) return
    this.tolerance = 0
    const { maxPeriods, shareOfPatience } = this.options
    const patienceMillis = Math.min(waitedMillis, maxPatienceMillis)
    const waitMillis = Math.min(this.maxWaitMillis, Math.max(minWaitMillis, patienceMillis * shareOfPatience))
    this.shedding = {
      waitMillis,
      periodMillis: patienceMillis,
      untilMillis: nowMillis + patienceMillis,
      latestMillis: nowMillis + maxPeriods * patienceMillis
    }
  }
}
