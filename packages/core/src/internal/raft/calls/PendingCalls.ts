/**
 * Bookkeeping for calls that are waiting for an answer, on nodes and in clients. {@link PendingCalls} finds a
 * call by its id, and {@link runTimeouts} times out many calls with one timer.
 */
import * as Effect from "effect/Effect"

/**
 * The empty elements at the front of the array are cut off when there are at least this many, and they make
 * up at least half of it. Cutting moves all other elements, so it must not happen for each call.
 */
const minElementsToTrim = 512

/**
 * A map from ascending ids to pending calls, which are removed roughly in order.
 *
 * It uses an array, because a long-lived `Map` whose keys keep changing is expensive in V8. Such a map
 * regularly allocates a new table, and each old table references the next. Once one of them reaches the old
 * generation, all later tables and their contents survive until the next major collection. The price of the
 * array is that a long-running call retains 8 bytes for each later call, but every call ends in bounded
 * time.
 */
export class PendingCalls<A> {
  /** `items[offset]` is the call with the id `firstId + offset`, or `undefined` if there is none. */
  private readonly items: Array<A | undefined> = []
  private firstId: number
  /** The offset of the oldest call, or the length of `items` if there is none. */
  private oldestOffset = 0
  private count = 0

  /** `firstId` is the id that `add` gives to the first item. */
  constructor(firstId = 0) {
    this.firstId = firstId
  }

  /** The number of pending calls. */
  get size(): number {
    return this.count
  }

  /** Adds `item` with the next id, and returns the id. */
  add(item: A): number {
    this.items.push(item)
    this.count += 1
    return this.firstId + this.items.length - 1
  }

  /**
   * Adds `item` with an id that the caller chooses, such as a log index. It must be higher than the ids of
   * all pending calls, but may have been used before.
   */
  put(id: number, item: A): void {
    // Without pending calls, the id may be lower than `firstId`, or far beyond the end of the array.
    if (this.count === 0 && id !== this.firstId + this.items.length) this.restartAt(id)
    const offset = id - this.firstId
    while (this.items.length < offset) this.items.push(undefined)
    this.items[offset] = item
    this.count += 1
  }

  get(id: number): A | undefined {
    const offset = id - this.firstId
    return offset < this.oldestOffset ? undefined : this.items[offset]
  }

  /** Removes and returns the item with this id. */
  take(id: number): A | undefined {
    const offset = id - this.firstId
    // This check, like the one in `get`, is for speed. A negative offset would be a property lookup by name,
    // which takes a microsecond. After a restart that would happen for every log entry that is applied before
    // the first one that a caller is waiting for.
    if (offset < this.oldestOffset) return undefined
    const item = this.items[offset]
    if (item === undefined) return undefined
    this.items[offset] = undefined
    this.count -= 1
    if (offset === this.oldestOffset) this.advanceOldest()
    return item
  }

  /** The lowest id of a pending call. It is meaningless if there is none. */
  get oldestId(): number {
    return this.firstId + this.oldestOffset
  }

  /** The item with the lowest id. */
  oldest(): A | undefined {
    return this.count === 0 ? undefined : this.items[this.oldestOffset]
  }

  /** The items, in the order of their ids. */
  values(): Array<A> {
    return this.items.filter((item) => item !== undefined)
  }

  /** Removes items in order of id, stopping at the first for which `predicate` is false. */
  takeWhile(predicate: (item: A) => boolean): Array<A> {
    const taken: Array<A> = []
    for (let item = this.oldest(); item !== undefined && predicate(item); item = this.oldest()) {
      this.take(this.firstId + this.oldestOffset)
      taken.push(item)
    }
    return taken
  }

  /** Removes all items for which `predicate` is true, in the order of their ids. */
  takeWhere(predicate: (item: A, id: number) => boolean): Array<A> {
    const { firstId } = this
    // Collect the ids first, because `take` may trim the array.
    const ids: Array<number> = []
    this.items.forEach((item, offset) => {
      const id = firstId + offset
      if (item !== undefined && predicate(item, id)) ids.push(id)
    })
    return ids.map((id) => this.take(id)!)
  }

  /** Finds the next call after the oldest has been removed, and trims the array if that is worthwhile. */
  private advanceOldest(): void {
    const { items } = this
    while (this.oldestOffset < items.length && items[this.oldestOffset] === undefined) this.oldestOffset += 1
    const emptyElements = this.oldestOffset
    if (emptyElements < minElementsToTrim || emptyElements * 2 < items.length) return
    items.splice(0, emptyElements)
    this.firstId += emptyElements
    this.oldestOffset = 0
  }

  private restartAt(id: number): void {
    this.items.length = 0
    this.oldestOffset = 0
    this.firstId = id
  }
}

/** A group of pending calls with the same timeout, as {@link runTimeouts} sees it. */
export interface TimedCalls {
  /**
   * When the timeout of the oldest pending call began, on the monotonic clock in milliseconds; `undefined` if
   * there is no call. A group may report a later time than the call's start, to give it more time.
   */
  readonly oldestMillis: () => number | undefined
  /** Times out all calls whose timeouts began at `sinceMillis` or earlier. */
  readonly expire: (sinceMillis: number) => void
}

/**
 * If a timer fires this late, the process was paused or busy, and unread answers may be waiting in its
 * sockets.
 */
const lateMillis = 20

/**
 * The time allowed for reading those answers before any call times out. Reading them takes several ticks of
 * the event loop.
 */
const readingMillis = 50

/**
 * The fiber that fails pending calls after the request timeout. One timer serves all calls, because a timer
 * for each would cost more than most calls: the fiber sleeps until the oldest call expires. If there is none,
 * it sleeps for a whole timeout, since a new call cannot expire earlier. So nobody has to tell it about new
 * calls.
 *
 * After a pause of the process, it waits briefly before it times out any call, so that the answers that
 * arrived during the pause are read first.
 */
export const runTimeouts = Effect.fnUntraced(function* (options: {
  readonly timeoutMillis: number
  readonly nowMillis: () => number
  /**
   * How much longer a call that began at `beganMillis` may take, because the node itself is slow. It at most
   * doubles the timeout, because the callers of a node that is always slow need an answer too.
   */
  readonly extensionMillis?: (beganMillis: number, nowMillis: number) => number
  readonly calls: ReadonlyArray<TimedCalls>
}): Effect.fn.Return<never> {
  const { calls, extensionMillis, nowMillis, timeoutMillis } = options
  /** The timeout of a call that began at `beganMillis`. No later call has a longer one. */
  const timeoutOf = (beganMillis: number, atMillis: number): number =>
    timeoutMillis + Math.min(timeoutMillis, extensionMillis?.(beganMillis, atMillis) ?? 0)

  while (true) {
    const sleepBeganMillis = nowMillis()
    let dueMillis = sleepBeganMillis + timeoutMillis
    for (const group of calls) {
      const oldestMillis = group.oldestMillis() ?? sleepBeganMillis
      dueMillis = Math.min(dueMillis, oldestMillis + timeoutOf(oldestMillis, sleepBeganMillis))
    }
    yield* Effect.sleep(Math.max(1, Math.ceil(dueMillis - sleepBeganMillis)))

    const wokenMillis = nowMillis()
    // A call may already have been overdue when the sleep began, which does not make the timer late.
    const timerDelayMillis = wokenMillis - Math.max(dueMillis, sleepBeganMillis)
    if (timerDelayMillis > lateMillis) yield* Effect.sleep(readingMillis)

    for (const group of calls) {
      const oldestMillis = group.oldestMillis() ?? wokenMillis
      group.expire(wokenMillis - timeoutOf(oldestMillis, nowMillis()))
    }
  }
})
