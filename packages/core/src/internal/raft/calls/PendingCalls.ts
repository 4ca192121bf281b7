/**
 * A map from consecutive ids to pending calls, which are removed roughly in order.
 *
 * A long-lived `Map` whose keys keep changing regularly allocates a new table, and each old table references
 * the next. Once one of them reaches V8's old generation, all later tables and their contents survive until
 * the next major collection: we measured about 1 KB per operation. This class uses an array instead. A
 * long-running call retains 8 bytes for each later call, but every call ends in bounded time.
 */
import * as Effect from "effect/Effect"

/**
 * Free places at the front are removed when there are at least this many, and they make up half of the array.
 */
const slackPlaces = 512

export class PendingCalls<A> {
  /** `places[i]` belongs to the id `first + i`. */
  private readonly places: Array<A | undefined> = []
  private first: number
  /** All places before this one are free. */
  private head = 0
  private count = 0

  /** `first` is the id of the first item. */
  constructor(first = 0) {
    this.first = first
  }

  /** The number of pending calls. */
  get size(): number {
    return this.count
  }

  /** Adds `item` with the next id, and returns the id. */
  add(item: A): number {
    this.places.push(item)
    this.count += 1
    return this.first + this.places.length - 1
  }

  /** Adds `item` with an id that must be higher than all current ones. */
  put(id: number, item: A): void {
    if (this.count === 0 && id !== this.first + this.places.length) this.restartAt(id)
    const place = id - this.first
    while (this.places.length < place) this.places.push(undefined)
    this.places[place] = item
    this.count += 1
  }

  get(id: number): A | undefined {
    const place = id - this.first
    return place < this.head ? undefined : this.places[place]
  }

  /** Removes and returns the item with this id. */
  take(id: number): A | undefined {
    const place = id - this.first
    // A negative index would be a property lookup by name, which takes a microsecond. After a restart this
    // happens for every entry that is applied before the first one that a caller is waiting for.
    if (place < this.head) return undefined
    const item = this.places[place]
    if (item === undefined) return undefined
    this.places[place] = undefined
    this.count -= 1
    if (place === this.head) this.advanceHead()
    return item
  }

  /** The lowest id, if there is an item. */
  get oldestId(): number {
    return this.first + this.head
  }

  /** The item with the lowest id. */
  oldest(): A | undefined {
    return this.count === 0 ? undefined : this.places[this.head]
  }

  /** The items, in the order of their ids. */
  values(): Array<A> {
    return this.places.filter((item) => item !== undefined)
  }

  /** Removes items in order of id, stopping at the first for which `predicate` is false. */
  takeWhile(predicate: (item: A) => boolean): Array<A> {
    const taken: Array<A> = []
    for (let item = this.oldest(); item !== undefined && predicate(item); item = this.oldest()) {
      this.take(this.first + this.head)
      taken.push(item)
    }
    return taken
  }

  /** Removes all items for which `predicate` is true, in the order of their ids. */
  takeWhere(predicate: (item: A, id: number) => boolean): Array<A> {
    const { first } = this
    const ids: Array<number> = []
    this.places.forEach((item, place) => {
      if (item !== undefined && predicate(item, first + place)) ids.push(first + place)
    })
    return ids.map((id) => this.take(id)!)
  }

  private advanceHead(): void {
    const { places } = this
    while (this.head < places.length && places[this.head] === undefined) this.head += 1
    if (this.head < slackPlaces || this.head * 2 < places.length) return
    places.splice(0, this.head)
    this.first += this.head
    this.head = 0
  }

  private restartAt(id: number): void {
    this.places.length = 0
    this.head = 0
    this.first = id
  }
}

/** A group of pending calls with the same timeout. */
export interface TimedCalls {
  /**
   * When the oldest pending call began, on the monotonic clock in milliseconds; `undefined` if there is none.
   */
  readonly oldestMillis: () => number | undefined
  /** Times out all calls that began at `sinceMillis` or earlier. */
  readonly expire: (sinceMillis: number) => void
}

/**
 * If a timer fires this late, the process was paused or busy, and unread answers may be waiting in its
 * sockets.
 */
const lateMillis = 20

/** The time allowed for reading those answers, which takes several ticks of the event loop. */
const readingMillis = 50

/**
 * Fails pending calls after the request timeout. One timer serves all calls, because a timer for each would
 * cost more than most calls: the fiber sleeps until the oldest call expires. If there is none, it sleeps for
 * a whole timeout, since a new call cannot expire earlier.
 *
 * After a process pause, no call times out until the answers that arrived during the pause have been read.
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
  const timeoutOf = (beganMillis: number, now: number): number =>
    timeoutMillis + Math.min(timeoutMillis, extensionMillis?.(beganMillis, now) ?? 0)
  while (true) {
    const now = nowMillis()
    let dueMillis = now + timeoutMillis
    for (const group of calls) {
      const oldestMillis = group.oldestMillis() ?? now
      dueMillis = Math.min(dueMillis, oldestMillis + timeoutOf(oldestMillis, now))
    }
    yield* Effect.sleep(Math.max(1, Math.ceil(dueMillis - now)))
    const wokenMillis = nowMillis()
    if (wokenMillis - Math.max(dueMillis, now) > lateMillis) yield* Effect.sleep(readingMillis)
    for (const group of calls)
      group.expire(wokenMillis - timeoutOf(group.oldestMillis() ?? wokenMillis, nowMillis()))
  }
})
