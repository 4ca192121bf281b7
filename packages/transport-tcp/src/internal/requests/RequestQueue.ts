/**
 * Protects the event loop from more requests than it can serve. Each port has two of these queues in front of its handlers.
 *
 * A request waits here for one of two reasons, and both mean that the process is short of CPU time:
 *
 * - In each turn of the event loop, requests start for only a short time. So heartbeats are on time in any rush.
 * - While the event loop is busy, only so many requests run as can be answered soon, see `RunningRequests`. While it is mostly
 *   idle, the running requests wait for something else, such as a leader, and must not keep others out. Then there is no limit.
 *
 * A waiting request has cost no fiber, no Schema and no login, so it is cheap to drop or to refuse. `AdmissionQueue` decides
 * when to refuse: only once callers have begun to give up.
 */
import { AdmissionQueue, type Place, sliceMillis } from "@effect-raft/core/unstable"
import { type EndRequest, periodMillis, RunningRequests } from "./RunningRequests.ts"

/** Bounds the memory of the waiting requests. */
const maxWaitingRequests = 8192
const maxWaitMillis = 10_000

/**
 * While requests wait, they start for this time in each turn. It is shorter than `sliceMillis`, which the node's own loops take,
 * because most of a request's cost comes after its start.
 */
const busySliceMillis = 1

/** So many requests may always run, which fills the log's batches. Refusals take a part of the CPU time, so then it is fewer. */
const minRunning = { busy: 64, shedding: 32 }

/** A reading of the clock serves this many requests that start at once. */
const requestsPerReading = 16

/** Thousands can become overdue at the same moment. */
const refusalsPerTurn = 256

/** For how long the first request of a connection may wait for the connections behind it to be accepted. */
const maxHoldMillis = 250

/** With such a wait, callers notice that the process is saturated. */
const saturatedMillis = 250

/** How often a queue that waits for running requests checks for overdue ones, and whether the event loop is still busy. */
const checkMillis = 25

/**
 * A request still has the node's queues before it, so it may spend little of its caller's patience here. And a caller that gives
 * up takes its connection with it, which costs as much as a request. So a port waits long before it tries whether callers would
 * wait again.
 */
const shedding = { shareOfPatience: 1 / 16, maxPeriods: 8 }

/**
 * A request that cannot start at once. At most one of its functions is called, and never before `add` has returned.
 *
 * @category models
 * @since 0.1.0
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

/** What the queue needs of its process. */
export interface Host {
  readonly nowMillis: () => number
  /** Runs `task` after the input of this turn of the event loop. If a task calls it, that is the next turn. */
  readonly afterInput: (task: () => void) => void
  readonly afterMillis: (task: () => void, millis: number) => void
  /** Whether the event loop has recently had so much work that the running requests are limited. */
  readonly isBusy: () => boolean
  readonly onRefused: (count: number) => void
}

/**
 * A queue of a port. Ask `tryStart` for each request, and `add` those that it does not allow.
 *
 * @category models
 * @since 0.1.0
 */
export class RequestQueue {
  private readonly host: Host
  private readonly waiting = new AdmissionQueue<Entry>(maxWaitMillis, shedding)
  private readonly running = new RunningRequests(() => this.waiting.size > 0 && this.scheduleTurn())
  private readonly held: Array<Entry> = []
  private readonly overdue: Array<Entry> = []
  private isTurnScheduled = false
  private isCheckScheduled = false
  /** How many requests have started at once in this turn, and when the first one did. */
  private started = 0
  private sliceBeganMillis = 0
  private hasAccepted = false
  private isShedding = false

  /** Whether requests have to wait noticeably, or are being refused. */
  isSaturated = false

  constructor(host: Host) {
    this.host = host
  }

  /** Returns `undefined` unless a request may start at once. */
  tryStart(): EndRequest | undefined {
    if (this.waiting.size > 0) return undefined
    if (this.started === 0) {
      this.sliceBeganMillis = this.host.nowMillis()
      this.running.advance(this.sliceBeganMillis)
      this.scheduleTurn()
    } else if (this.started % requestsPerReading === 0) {
      if (this.host.nowMillis() - this.sliceBeganMillis >= sliceMillis) return undefined
    }
    if (this.isAtLimit()) return undefined
    this.started++
    return this.running.start()
  }

  /** A request that ends while it waits is dropped. Returns `undefined` if it has no chance, and the caller then refuses it. */
  add(request: WaitingRequest): EndRequest | undefined {
    return this.enter(request, (entry) => this.enqueue(entry))
  }

  /**
   * Whether a new request would be refused before its turn, or miss its caller's deadline. If so, it is counted, and the caller
   * refuses it. Known deadlines let the shedding begin before anybody has given up, which saves the cost of all the cancellations.
   */
  refusesNew(timeoutMillis = Infinity): boolean {
    const { waiting } = this
    if (this.size === 0) return false
    const nowMillis = this.host.nowMillis()
    const answersPerMilli = this.running.answersPerMilli()
    // The pace is known only once requests have waited for a whole period.
    const isPaceKnown =
      answersPerMilli > 0 && nowMillis - (waiting.peek()?.arrivedMillis ?? nowMillis) >= periodMillis
    const isHopeless = isPaceKnown && waiting.size > answersPerMilli * timeoutMillis
    if (isHopeless) waiting.onHopeless(timeoutMillis, nowMillis)
    const isRefused =
      isHopeless || this.size >= maxWaitingRequests || waiting.shedsNewCall(nowMillis, answersPerMilli)
    if (isRefused) this.host.onRefused(1)
    return isRefused
  }

  /**
   * Like `add`, for the first request of a connection. Node accepts only one connection in each turn, so in a rush thousands wait
   * in the kernel, and each is accepted about when its caller leaves. Starting those would keep the turns long, and the rest
   * waiting. So they are held until a turn has found no further connection, and those whose callers have left cost nothing.
   */
  addFirst(request: WaitingRequest): EndRequest | undefined {
    return this.enter(request, (entry) => this.held.push(entry))
  }

  onConnection(): void {
    this.hasAccepted = true
    this.scheduleTurn()
  }

  private get size(): number {
    return this.held.length + this.waiting.size + this.overdue.length
  }

  /** Refusing is so cheap that it can leave the event loop idle, which must not let the whole rush in again. */
  private isAtLimit(): boolean {
    return this.isShedding
      ? this.running.isAtLimit(minRunning.shedding)
      : this.running.isAtLimit(minRunning.busy) && this.host.isBusy()
  }

  private enter(request: WaitingRequest, put: (entry: Entry) => void): EndRequest | undefined {
    if (this.refusesNew()) return undefined
    const entry: Entry = {
      request,
      arrivedMillis: this.host.nowMillis(),
      place: undefined,
      endRunning: undefined,
      isOver: false
    }
    put(entry)
    this.scheduleTurn()
    return (outcome) => {
      if (entry.isOver) return
      entry.isOver = true
      entry.endRunning?.(outcome)
      if (outcome === "answered") this.waiting.onAnswered()
      else if (entry.place === undefined) return
      else if (outcome === "stalled") this.waiting.remove(entry.place)
      else this.waiting.onAbandoned(entry.place, this.host.nowMillis())
    }
  }

  private enqueue(entry: Entry): void {
    if (!entry.isOver) entry.place = this.waiting.add(entry, entry.arrivedMillis)
  }

  private scheduleTurn(): void {
    if (this.isTurnScheduled) return
    this.isTurnScheduled = true
    this.host.afterInput(this.runTurn)
  }

  private readonly runTurn = (): void => {
    this.isTurnScheduled = false
    this.started = 0
    const { hasAccepted } = this
    this.hasAccepted = false
    if (this.size === 0 && !this.isSaturated) return
    const nowMillis = this.host.nowMillis()
    this.running.advance(nowMillis)
    this.releaseHeld(hasAccepted ? nowMillis - maxHoldMillis : nowMillis)
    this.refuseOverdue(nowMillis)
    this.isShedding = this.waiting.waitLimitMillis(nowMillis) < maxWaitMillis
    this.isSaturated =
      this.isShedding || nowMillis - (this.waiting.peek()?.arrivedMillis ?? nowMillis) >= saturatedMillis
    const isSliceOver = this.startWaiting()
    if (isSliceOver || this.held.length + this.overdue.length > 0) this.scheduleTurn()
    else if (this.waiting.size > 0 || this.isSaturated) this.scheduleCheck()
  }

  private scheduleCheck(): void {
    if (this.isCheckScheduled) return
    this.isCheckScheduled = true
    this.host.afterMillis(() => {
      this.isCheckScheduled = false
      this.scheduleTurn()
    }, checkMillis)
  }

  private releaseHeld(untilMillis: number): void {
    const kept = this.held.findIndex(({ arrivedMillis }) => arrivedMillis > untilMillis)
    for (const entry of this.held.splice(0, kept === -1 ? Infinity : kept)) this.enqueue(entry)
  }

  private refuseOverdue(nowMillis: number): void {
    this.overdue.push(...this.waiting.takeOverdue(nowMillis))
    const refused = this.overdue.splice(0, refusalsPerTurn).filter(({ isOver }) => !isOver)
    if (refused.length > 0) this.host.onRefused(refused.length)
    for (const entry of refused) {
      entry.isOver = true
      entry.request.refuse()
    }
  }

  /** Returns whether it has stopped for lack of time. */
  private startWaiting(): boolean {
    const beganMillis = this.host.nowMillis()
    for (let now = beganMillis; now - beganMillis < busySliceMillis; now = this.host.nowMillis()) {
      if (this.waiting.size === 0 || this.isAtLimit()) return false
      const { call: entry } = this.waiting.take()!
      entry.endRunning = this.running.start()
      entry.request.start(now - entry.arrivedMillis)
    }
    return true
  }
}
