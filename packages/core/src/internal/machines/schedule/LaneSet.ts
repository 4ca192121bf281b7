/**
 * Orders the due jobs of one name by their lanes (see `Lane.ts`). Only the leader has such a set, for one
 * term. `LaneQueue.ts` fills it.
 *
 * A free slot goes to the lane that runs the fewest jobs, so that slow jobs can't collect all slots. Lanes
 * that run equally many take turns. A lane is _throttled_ while it is at its limit or its rate, or is held
 * back after a `RetryAfter`. All times are in the log's time.
 */
import type { Item } from "./Item.ts"
import type { Lane } from "./Lane.ts"
import { SortedSet } from "./SortedSet.ts"

/** A job that is due. Its payload stays in the table. */
export interface Waiting {
  readonly id: string
  readonly lane: LaneState
  readonly limit: number
  /** How long the lane rests after this job's start. */
  readonly gapMillis: number
  readonly priority: number
  readonly dueMillis: number
  /** Orders jobs that are otherwise equal, by their arrival in the set. */
  readonly order: number
}

/** Only `update` may change this, because the sets of lanes are sorted by its fields. */
interface LaneState {
  /** `undefined` for the jobs whose lane the application has failed to compute. */
  readonly key: string | undefined
  readonly waiting: SortedSet<Waiting>
  running: number
  /** Orders lanes that are otherwise equal. Each start sends a lane to the back. */
  turn: number
  /** The earliest next start that the rate allows. */
  nextMillis: number
  /**
   * The same for the next call of a handler, which can come long after its job was taken (see `tryStart`).
   */
  nextCallMillis: number
  /** The end of the wait that a `RetryAfter` has asked for. */
  heldUntilMillis: number
  /** `Resting` waits for a time, and `Full` for a job to end. Both are throttled. */
  phase: "Ready" | "Resting" | "Full" | "Paused" | "Empty"
}

/**
 * A start that is late by up to this much does not delay the next, or timers would keep rates from being
 * high.
 */
const slackMillis = 10

/** How much too early a handler may be called, because recording a start doesn't always take equally long. */
const toToleranceMillis = (gapMillis: number): number => Math.max(2 * slackMillis, gapMillis / 5)

/** How many lanes are searched for the job that has waited longest. */
const sampleSize = 100

const restsUntil = ({ heldUntilMillis, nextMillis }: LaneState): number =>
  Math.max(nextMillis, heldUntilMillis)

const byPriority = (a: Waiting, b: Waiting): number =>
  b.priority - a.priority || a.dueMillis - b.dueMillis || a.order - b.order

export interface Options {
  readonly logMillis: () => number
  readonly isPaused: (key: string) => boolean
  /** Called when `takeNext` or `nextMillis` may have a new answer. */
  readonly onChange: () => void
}

export class LaneSet {
  private readonly options: Options
  /** The lanes that have waiting or running jobs, or that rest. */
  private readonly lanes = new Map<string | undefined, LaneState>()
  private readonly waitingById = new Map<string, Waiting>()
  private readonly ready = new SortedSet<LaneState>((a, b) => a.running - b.running || a.turn - b.turn)
  private readonly resting = new SortedSet<LaneState>(
    (a, b) => restsUntil(a) - restsUntil(b) || a.turn - b.turn
  )
  /** The jobs between `begin` and their end. */
  private readonly begunIds = new Set<string>()
  /** When `ready` was last empty, so that no job lacked a slot. */
  private idleMillis = -Infinity
  /** The source of each `turn` and `order`. */
  private counter = 0
  /** The number of waiting jobs, by the phase of their lanes. */
  readonly jobCounts = { Ready: 0, Resting: 0, Full: 0, Paused: 0, Empty: 0 }
  /**
   * Up to two lanes in which a first attempt has failed since any job last succeeded. See `LaneReport.ts`.
   */
  readonly newlyFailing = new Set<string | undefined>()
  /** When the set last became too large for further jobs; `undefined` while it has room. */
  fullSinceMillis: number | undefined

  constructor(options: Options) {
    this.options = options
  }

  get size(): number {
    return this.waitingById.size
  }

  get(id: string): Waiting | undefined {
    return this.waitingById.get(id)
  }

  /** Whether the job is waiting in its lane, or has a slot. */
  has(id: string): boolean {
    return this.waitingById.has(id) || this.begunIds.has(id)
  }

  /** Adds a job, which must not be in the set. Without `lane`, it joins the jobs whose lane is unknown. */
  add({ dueMillis, id }: Pick<Item, "dueMillis" | "id">, lane: Lane | undefined): void {
    const { limit = Infinity, perSecond = Infinity, priority = 0 } = lane ?? {}
    const state = this.laneOf(lane && (lane.key ?? ""))
    const waiting = {
      id,
      lane: state,
      limit,
      gapMillis: 1000 / perSecond,
      priority,
      dueMillis,
      order: this.counter++
    }
    this.waitingById.set(id, waiting)
    this.update(state, () => state.waiting.add(waiting))
  }

  remove(id: string): void {
    const waiting = this.waitingById.get(id)
    if (waiting === undefined) return
    this.waitingById.delete(id)
    this.update(waiting.lane, () => waiting.lane.waiting.delete(waiting))
  }

  /** Removes and returns the job that may start next, if any may. Call `begin` if it does start. */
  takeNext(): Waiting | undefined {
    this.endRests()
    const next = this.ready.first()?.waiting.first()
    if (next !== undefined) this.remove(next.id)
    return next
  }

  /** When the first lane stops resting; infinity if none rests. */
  nextMillis(): number {
    const first = this.resting.first()
    return first === undefined ? Infinity : restsUntil(first)
  }

  /** Counts a job as running, until the returned function is called. */
  begin({ gapMillis, id, lane: { key, nextMillis } }: Waiting): () => void {
    // The lane was dropped if that was its only job.
    const lane = this.laneOf(key)
    this.begunIds.add(id)
    this.update(lane, () => {
      lane.running += 1
      lane.turn = this.counter++
      if (gapMillis === 0) return
      const nowMillis = this.options.logMillis()
      lane.nextMillis = (nowMillis - nextMillis <= slackMillis ? nextMillis : nowMillis) + gapMillis
    })
    return () =>
      this.update(lane, () => {
        this.begunIds.delete(id)
        lane.running -= 1
      })
  }

  /**
   * Whether the handler of a job that has begun may be called now. If so, the call counts towards the rate.
   * The job may have waited for the record of its start. Meanwhile its lane may have been blocked, or further
   * jobs may have begun, whose records are then all committed at once.
   */
  tryStart({ gapMillis, lane: { key } }: Waiting): boolean {
    if (this.isBlocked(key)) return false
    if (gapMillis === 0) return true
    const lane = this.laneOf(key)
    const nowMillis = this.options.logMillis()
    if (nowMillis < lane.nextCallMillis - toToleranceMillis(gapMillis)) return false
    this.update(lane, () => {
      lane.nextCallMillis = Math.max(nowMillis, lane.nextCallMillis) + gapMillis
    })
    return true
  }

  /** Starts no job of this lane for so long. */
  hold(key: string | undefined, millis: number): void {
    const lane = this.laneOf(key)
    this.update(lane, () => {
      lane.heldUntilMillis = Math.max(lane.heldUntilMillis, this.options.logMillis() + millis)
    })
  }

  /** Ends a `hold`. */
  release(key: string): void {
    const lane = this.laneOf(key)
    this.update(lane, () => {
      lane.heldUntilMillis = -Infinity
    })
  }

  /**
   * Whether the lane is paused or held back, so that even a job which already has its slot must not start.
   */
  isBlocked(key: string | undefined): boolean {
    const lane = this.lanes.get(key)
    return lane !== undefined && (lane.phase === "Paused" || lane.heldUntilMillis > this.options.logMillis())
  }

  /** Call this when the answers of `isPaused` have changed. */
  onPausesChanged(): void {
    for (const lane of this.lanes.values())
      if (this.isPaused(lane) !== (lane.phase === "Paused")) this.update(lane)
  }

  isThrottled(id: string): boolean {
    this.endRests()
    const phase = this.waitingById.get(id)?.lane.phase
    return phase === "Resting" || phase === "Full"
  }

  /**
   * A job that lacks only a free slot, and since when. It is the oldest among the lanes that are next. The
   * time counts only while some lane has lacked a slot without a break. A lane's own time would hide any
   * backlog, because each start throttles a lane with a rate for a moment.
   */
  findStarved(): { readonly id: string; readonly sinceMillis: number } | undefined {
    this.endRests()
    let oldest: Waiting | undefined
    for (const { waiting } of this.ready.from(() => true, sampleSize)) {
      const next = waiting.first()!
      if (next.dueMillis < (oldest?.dueMillis ?? Infinity)) oldest = next
    }
    return oldest && { id: oldest.id, sinceMillis: Math.max(oldest.dueMillis, this.idleMillis) }
  }

  /** No timer ends a rest while all slots are in use, so whoever depends on the phases calls this first. */
  private endRests(): void {
    const nowMillis = this.options.logMillis()
    while (this.nextMillis() <= nowMillis) {
      const idleMillis = this.ready.size === 0 ? this.nextMillis() : this.idleMillis
      this.update(this.resting.first()!)
      this.idleMillis = idleMillis
    }
  }

  private laneOf(key: string | undefined): LaneState {
    const existing = this.lanes.get(key)
    if (existing !== undefined) return existing
    const never = { nextMillis: -Infinity, heldUntilMillis: -Infinity }
    const lane: LaneState = {
      key,
      waiting: new SortedSet(byPriority),
      running: 0,
      turn: this.counter++,
      ...never,
      nextCallMillis: -Infinity,
      phase: "Empty"
    }
    this.lanes.set(key, lane)
    return lane
  }

  /** Changes a lane, and files it under the phase that it then has. */
  private update(lane: LaneState, change?: () => void): void {
    const nowMillis = this.options.logMillis()
    this.jobCounts[lane.phase] -= lane.waiting.size
    if (this.ready.size === 0) this.idleMillis = nowMillis
    this.setOf(lane)?.delete(lane)
    change?.()
    const isIdle = lane.waiting.size === 0 && lane.running === 0
    // An idle lane is dropped after its rest, and must not forget its last call before that call's gap ends.
    if (isIdle) lane.nextMillis = Math.max(lane.nextMillis, lane.nextCallMillis)
    lane.phase = this.phaseOf(lane, nowMillis)
    this.jobCounts[lane.phase] += lane.waiting.size
    this.setOf(lane)?.add(lane)
    if (isIdle && restsUntil(lane) <= nowMillis) this.lanes.delete(lane.key)
    this.options.onChange()
  }

  private phaseOf(lane: LaneState, nowMillis: number): LaneState["phase"] {
    if (this.isPaused(lane)) return "Paused"
    if (restsUntil(lane) > nowMillis) return "Resting"
    const next = lane.waiting.first()
    if (next === undefined) return "Empty"
    return lane.running < next.limit ? "Ready" : "Full"
  }

  private isPaused({ key }: LaneState): boolean {
    return key !== undefined && this.options.isPaused(key)
  }

  private setOf({ phase }: LaneState): SortedSet<LaneState> | undefined {
    if (phase === "Ready") return this.ready
    return phase === "Resting" ? this.resting : undefined
  }
}
