/**
 * Protects the event loop from more requests than it can serve. Each port has two of these queues in front of
 * its handlers.
 *
 * A request waits here for one of two reasons, and both mean that the process is short of CPU time:
 *
 * - In each tick of the event loop, requests start for only a short time. So heartbeats are on time in any load
 *   spike.
 * - While the event loop is busy, only so many requests run as can be answered soon, see `ConcurrencyLimit`.
 *   While it is mostly idle, the running requests wait for something else, such as a leader, and must not
 *   keep others out. Then there is no limit.
 *
 * A waiting request has cost no fiber, no Schema and no login, so it is cheap to drop. `AdmissionQueue`
 * decides which is next.
 */
import { AdmissionQueue, ConcurrencyLimit, type Place, sliceMillis } from "@effect-raft/core/unstable"

/** Bounds the memory of the waiting requests. */
const maxWaitingRequests = 8192
const maxWaitMillis = 10_000

/**
 * While requests wait, they start for this time in each tick. It is shorter than `sliceMillis`, which the
 * node's own loops take, because most of a request's cost comes after its start.
 */
const busySliceMillis = 1

/**
 * A request that has run for once to twice this long waits for something other than CPU time, and no longer
 * counts.
 */
const countedMillis = 1000

/** A reading of the clock serves this many requests that start at once. */
const requestsPerReading = 16

/** Callers notice such a wait. The first request of a connection is held for at most this long. */
const noticeableMillis = 250

/**
 * How often a queue that waits for running requests checks for overdue ones, and whether the event loop is
 * still busy.
 */
const checkMillis = 25

/**
 * Call it once, when a request has ended, and say whether its caller was still there. A request is `stalled`
 * if its body has not arrived. It then gives up its place, and is not taken as a sign of server load;
 * otherwise anybody could keep others out by sending only headers.
 *
 * @since 0.1.0
 * @category models
 */
export type EndRequest = (outcome: "answered" | "abandoned" | "stalled") => void

/**
 * A request that cannot start immediately. At most one of its functions is called, and never before `add` has
 * returned.
 *
 * @since 0.1.0
 * @category models
 */
export interface WaitingRequest {
  readonly start: (waitedMillis: number) => void
  /** Tells the caller that the server is overloaded, and that the request has had no effect. */
  readonly refuse: () => void
}

interface Entry {
  readonly request: WaitingRequest
  readonly arrivedMillis: number
  /** `undefined` while it is held. */
  place: Place<Entry> | undefined
  /** `undefined` until it starts. */
  endRunning: EndRequest | undefined
  isOver: boolean
}

/**
 * The running requests that have started at about the same time. They share `end`, so a request costs no
 * allocation.
 */
interface Generation {
  readonly beganMillis: number
  running: number
  readonly end: EndRequest
}

/** What the queue needs of its process. */
export interface Host {
  readonly nowMillis: () => number
  /**
   * Runs `task` after the input of this tick of the event loop. If a task calls it, that is the next tick.
   */
  readonly afterInput: (task: () => void) => void
  readonly afterMillis: (task: () => void, millis: number) => void
  /** Whether the event loop has recently had so much work that the running requests are limited. */
  readonly isBusy: () => boolean
  /** A request was refused, or its caller has found the queue too long. */
  readonly onShed: () => void
}

/**
 * A queue of a port. Call `tryStart` for each request, and `add` those that it does not allow.
 *
 * @since 0.1.0
 * @category models
 */
export class RequestQueue {
  private readonly host: Host
  private readonly waiting: AdmissionQueue<Entry>
  private readonly limit: ConcurrencyLimit
  private readonly held: Array<Entry> = []
  private current = this.makeGeneration(-Infinity)
  private previous = this.current
  private isTickScheduled = false
  private isCheckScheduled = false
  /** How many requests have started at once in this tick, and when the first one did. */
  private started = 0
  private sliceBeganMillis = 0
  private hasAccepted = false

  /** Whether requests have to wait noticeably. */
  isSaturated = false

  constructor(host: Host) {
    this.host = host
    this.waiting = new AdmissionQueue(host.onShed)
    this.limit = new ConcurrencyLimit(() => this.sliceBeganMillis)
  }

  /** Returns `undefined` unless a request may start immediately. */
  tryStart(): EndRequest | undefined {
    if (this.waiting.size > 0) return undefined
    if (this.started === 0) {
      this.beginSlice()
      this.scheduleTick()
    } else if (this.started % requestsPerReading === 0) {
      if (this.host.nowMillis() - this.sliceBeganMillis >= sliceMillis) return undefined
    }
    if (this.isAtLimit()) return undefined
    this.started++
    return this.start()
  }

  /**
   * A request that ends while it waits is dropped. Returns `undefined` if the queue is full or flooded, and
   * the caller then refuses it.
   */
  add(request: WaitingRequest): EndRequest | undefined {
    return this.enter(request, (entry) => this.enqueue(entry))
  }

  /**
   * Like `add`, for the first request of a connection. Node accepts only one connection in each tick, so in a
   * load spike thousands wait in the kernel, and each is accepted just as its caller gives up. Starting those
   * would keep the ticks long, and the rest waiting. So they are held until a tick has found no further
   * connection, and those whose callers have left cost nothing.
   */
  addFirst(request: WaitingRequest): EndRequest | undefined {
    return this.enter(request, (entry) => this.held.push(entry))
  }

  /**
   * Whether `add` would refuse a request. If so, it is counted. Call this first if a request is expensive to
   * prepare.
   */
  refusesNew(nowMillis = this.host.nowMillis()): boolean {
    const isRefused =
      this.held.length + this.waiting.size >= maxWaitingRequests || this.waiting.refusesNew(nowMillis)
    if (isRefused) this.host.onShed()
    return isRefused
  }

  onConnection(): void {
    this.hasAccepted = true
    this.scheduleTick()
  }

  private enter(request: WaitingRequest, put: (entry: Entry) => void): EndRequest | undefined {
    const arrivedMillis = this.host.nowMillis()
    if (this.refusesNew(arrivedMillis)) return undefined
    const entry: Entry = { request, arrivedMillis, place: undefined, endRunning: undefined, isOver: false }
    put(entry)
    this.scheduleTick()
    return (outcome) => {
      if (entry.isOver) return
      entry.isOver = true
      entry.endRunning?.(outcome)
      if (entry.place === undefined) return
      if (outcome === "abandoned") this.waiting.abandon(entry.place, this.host.nowMillis())
      else this.waiting.remove(entry.place)
    }
  }

  private enqueue(entry: Entry): void {
    if (!entry.isOver) entry.place = this.waiting.add(entry, entry.arrivedMillis)
  }

  private makeGeneration(beganMillis: number): Generation {
    const end: EndRequest = (outcome) => {
      generation.running--
      if (outcome === "answered") this.limit.onAnswered()
      if (this.waiting.size > 0) this.scheduleTick()
    }
    const generation = { beganMillis, running: 0, end }
    return generation
  }

  private beginSlice(): number {
    const nowMillis = (this.sliceBeganMillis = this.host.nowMillis())
    const ageMillis = nowMillis - this.current.beganMillis
    if (ageMillis < countedMillis) return nowMillis
    this.previous = ageMillis < 2 * countedMillis ? this.current : this.makeGeneration(nowMillis)
    this.current = this.makeGeneration(nowMillis)
    return nowMillis
  }

  private isAtLimit(): boolean {
    return !this.limit.allows(this.current.running + this.previous.running) && this.host.isBusy()
  }

  private start(): EndRequest {
    this.current.running++
    return this.current.end
  }

  private scheduleTick(): void {
    if (this.isTickScheduled) return
    this.isTickScheduled = true
    this.host.afterInput(this.runTick)
  }

  private readonly runTick = (): void => {
    const { hasAccepted, held, waiting } = this
    this.isTickScheduled = this.hasAccepted = false
    this.started = 0
    if (held.length + waiting.size === 0) return void (this.isSaturated = false)
    const nowMillis = this.beginSlice()
    const kept = hasAccepted ? held.findIndex((one) => nowMillis - one.arrivedMillis < noticeableMillis) : -1
    for (const entry of held.splice(0, kept === -1 ? Infinity : kept)) this.enqueue(entry)
    this.isSaturated = nowMillis - (waiting.oldest?.arrivedMillis ?? nowMillis) >= noticeableMillis
    const isSliceOver = this.serveWaiting(nowMillis)
    if (isSliceOver || held.length > 0) this.scheduleTick()
    else if (waiting.size > 0 || this.isSaturated) this.scheduleCheck()
  }

  private scheduleCheck(): void {
    if (this.isCheckScheduled) return
    this.isCheckScheduled = true
    this.host.afterMillis(() => {
      this.isCheckScheduled = false
      this.scheduleTick()
    }, checkMillis)
  }

  /** Refuses the overdue requests, and starts others. Returns whether it has stopped for lack of time. */
  private serveWaiting(beganMillis: number): boolean {
    const { host, waiting } = this
    for (let now = beganMillis; now - beganMillis < busySliceMillis; now = host.nowMillis()) {
      const { oldest } = waiting
      if (oldest === undefined) return false
      if (now - oldest.arrivedMillis >= maxWaitMillis) {
        oldest.call.isOver = true
        waiting.abandon(oldest, now)
        oldest.call.request.refuse()
      } else if (this.isAtLimit()) return false
      else {
        const { call: entry } = waiting.take()!
        entry.endRunning = this.start()
        entry.request.start(now - entry.arrivedMillis)
      }
    }
    return true
  }
}
