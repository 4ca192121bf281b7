/**
 * Chooses which due job of one name starts next, by their lanes (see `Lane.ts`). Only the leader has such a
 * set, for one term, and `LaneQueue.ts` drives it. A job passes through `add`, `start`, `tryCall` and `end`.
 *
 * The lanes share the name's _slots_, of which there are as many as its `concurrency`. A free slot goes to
 * the lane that runs the fewest jobs, so that slow jobs can't collect all slots. Lanes that run equally many
 * take turns.
 *
 * There may be many thousands of lanes, so those in the phases "Ready" and "Resting" are kept sorted (see
 * `LaneState.ts` for the phases). A lane enters another phase in two ways:
 *
 * - Something changes on which its phase or its position depends. That goes through `update`, which takes the
 *   lane out of its sorted set meanwhile.
 * - Its rest ends. The set has no timer, so each method whose answer depends on that calls `endRests` first.
 *
 * All times are in the log's time.
 */
import type { Item } from "./Item.ts"
import { type LaneKey, type ResolvedLane, unknownKey } from "./Lane.ts"
import { type DueJob, LaneState, type Phase } from "./LaneState.ts"
import { SortedSet } from "./SortedSet.ts"

export interface Options {
  /** The set is full when this many jobs are waiting. */
  readonly capacity: number
  readonly logMillis: () => number
  readonly isPaused: (key: string) => boolean
  /** Called when `findNext` or `firstRestEndMillis` may have a new answer. */
  readonly onChange: () => void
}

interface LaneLength {
  readonly key: LaneKey
  readonly waitingCount: number
}

/** A name has a _backlog_ for as long as at least one of its lanes is "Ready", and so waits for a slot. */
interface Backlog {
  readonly sinceMillis: number
  /** The job that each of some ready lanes would start next. */
  readonly nextJobs: ReadonlyArray<DueJob>
}

const byFewestRunning = (a: LaneState, b: LaneState): number =>
  a.runningCount - b.runningCount || a.ticket - b.ticket

const byRestEnd = (a: LaneState, b: LaneState): number =>
  a.restEndMillis - b.restEndMillis || a.ticket - b.ticket

export class LaneSet {
  private readonly options: Options
  /** The lanes that have waiting or running jobs, rest, or are being cancelled. */
  private readonly lanes = new Map<LaneKey, LaneState>()
  private readonly ready = new SortedSet<LaneState>(byFewestRunning)
  private readonly resting = new SortedSet<LaneState>(byRestEnd)
  private readonly waitingById = new Map<string, DueJob>()
  private readonly runningIds = new Set<string>()
  /** The number of waiting jobs, by the phase of their lanes. */
  private readonly jobCounts: Record<Phase, number> = {
    Paused: 0,
    Cancelling: 0,
    Resting: 0,
    Empty: 0,
    AtLimit: 0,
    Ready: 0
  }
  private nextArrival = 0
  private nextTicket = 0
  /** When the `Backlog` began; `undefined` while there is none. */
  private backlogSinceMillis: number | undefined
  /** When the set became full; `undefined` while it has room. Only this class changes it. */
  fullSinceMillis: number | undefined

  constructor(options: Options) {
    this.options = options
  }

  // --- the way of a job -------------------------------------------------------------------------------

  /** Lets a job wait in its lane. The job must not be waiting already. */
  add(
    { dueMillis, id }: Pick<Item, "dueMillis" | "id">,
    { key, limit, perSecond, priority }: ResolvedLane
  ): void {
    const lane = this.findOrCreateLane(key)
    const arrival = this.nextArrival++
    const job: DueJob = { id, lane, limit, gapMillis: 1000 / perSecond, priority, dueMillis, arrival }
    this.waitingById.set(id, job)
    this.update(lane, () => lane.waiting.add(job))
    if (this.waitingById.size >= this.options.capacity) this.fullSinceMillis ??= this.options.logMillis()
  }

  /** Removes the job from its lane, if it is waiting there. */
  remove(id: string): void {
    const job = this.waitingById.get(id)
    if (job === undefined) return
    this.waitingById.delete(id)
    this.update(job.lane, () => job.lane.removeWaiting(job))
    if (this.waitingById.size < this.options.capacity) this.fullSinceMillis = undefined
  }

  /** The job that gets the next free slot, if any may start now. Either `start` or `remove` it. */
  findNext(): DueJob | undefined {
    this.endRests()
    return this.ready.first()?.waiting.first()
  }

  /** When the first lane stops resting; `undefined` if none rests. */
  firstRestEndMillis(): number | undefined {
    return this.resting.first()?.restEndMillis
  }

  /** Counts a waiting job as running, and sends its lane behind the others that run equally many. */
  start({ gapMillis, id, lane }: DueJob): void {
    this.runningIds.add(id)
    this.update(lane, () => {
      lane.runningCount += 1
      lane.ticket = this.nextTicket++
      lane.rate.countStart(this.options.logMillis(), gapMillis)
    })
    // This comes last, because a lane that has no jobs for a moment would be dropped.
    this.remove(id)
  }

  /**
   * Whether the handler of a started job may be called now. If so, the call counts towards the rate. That
   * needs no `update`, because it only moves the rate's clock for calls, and a rest follows that for starts.
   */
  tryCall(job: DueJob): boolean {
    return !this.isBlocked(job) && job.lane.rate.tryCall(this.options.logMillis(), job.gapMillis)
  }

  /**
   * Whether the job's lane is paused, being cancelled or on hold. That stops even a job that has its slot.
   */
  isBlocked({ lane }: DueJob): boolean {
    return lane.isPaused || lane.isCancelling || this.isHeld(lane.key)
  }

  end({ id, lane }: DueJob): void {
    this.runningIds.delete(id)
    this.update(lane, () => lane.countEnd())
  }

  // --- holds, cancellations and pauses ----------------------------------------------------------------

  /** Puts the lane on hold, so that it starts no job for so long. This never shortens an earlier hold. */
  hold(key: string, millis: number): void {
    const lane = this.findOrCreateLane(key)
    this.update(lane, () => {
      lane.heldUntilMillis = Math.max(lane.heldUntilMillis, this.options.logMillis() + millis)
    })
  }

  isHeld(key: LaneKey): boolean {
    const lane = this.lanes.get(key)
    return lane !== undefined && lane.heldUntilMillis > this.options.logMillis()
  }

  endHold(key: string): void {
    const lane = this.lanes.get(key)
    if (lane === undefined) return
    this.update(lane, () => {
      lane.heldUntilMillis = -Infinity
    })
  }

  /** Keeps the lane from starting jobs until each such call has had its `endCancellation`. */
  beginCancellation(key: string): void {
    const lane = this.findOrCreateLane(key)
    this.update(lane, () => {
      lane.cancellationCount += 1
    })
  }

  endCancellation(key: string): void {
    const lane = this.findOrCreateLane(key)
    this.update(lane, () => {
      lane.cancellationCount -= 1
    })
  }

  /** Call this when the answer of `isPaused` for this lane has changed. */
  onPauseChanged(key: string): void {
    const lane = this.lanes.get(key)
    if (lane === undefined) return
    this.update(lane, () => {
      lane.isPaused = this.isPaused(key)
    })
  }

  // --- reports ----------------------------------------------------------------------------------------

  findWaiting(id: string): DueJob | undefined {
    return this.waitingById.get(id)
  }

  /** Whether the job is waiting or running. */
  has(id: string): boolean {
    return this.waitingById.has(id) || this.runningIds.has(id)
  }

  /** A waiting job is _throttled_ while its lane rests, is at its limit, or is being cancelled. */
  isThrottled(id: string): boolean {
    this.endRests()
    const phase = this.waitingById.get(id)?.lane.phase
    return phase === "Resting" || phase === "AtLimit" || phase === "Cancelling"
  }

  /** The number of waiting jobs in each of the `limit` oldest lanes, and whether there are further lanes. */
  sampleLanes(limit: number): { readonly lanes: ReadonlyArray<LaneLength>; readonly isPartial: boolean } {
    const oldest = this.lanes.values().take(limit)
    return {
      lanes: Array.from(oldest, ({ key, waiting }) => ({ key, waitingCount: waiting.size })),
      isPartial: this.lanes.size > limit
    }
  }

  countWaiting(): { readonly throttled: number; readonly paused: number } {
    this.endRests()
    const { AtLimit, Cancelling, Paused, Resting } = this.jobCounts
    return { throttled: Resting + AtLimit + Cancelling, paused: Paused }
  }

  /** The backlog, if there is one, with the next jobs of the `limit` lanes that are first in line. */
  sampleBacklog(limit: number): Backlog | undefined {
    this.endRests()
    if (this.backlogSinceMillis === undefined) return undefined
    const nextJobs = this.ready.take(limit).flatMap((lane) => lane.waiting.first() ?? [])
    return { sinceMillis: this.backlogSinceMillis, nextJobs }
  }

  // --- phases -----------------------------------------------------------------------------------------

  /** Changes a lane, and gives it the phase and the position that follow from the change. */
  private update(lane: LaneState, change: () => void): void {
    const nowMillis = this.options.logMillis()
    this.leavePhase(lane)
    change()
    this.enterPhase(lane, nowMillis)
    this.trackBacklog(nowMillis)
    this.dropIfUnused(lane, nowMillis)
    this.options.onChange()
  }

  /** Gives each lane whose rest is over its next phase. */
  private endRests(): void {
    const nowMillis = this.options.logMillis()
    while (true) {
      const lane = this.resting.first()
      if (lane === undefined || nowMillis < lane.restEndMillis) return
      this.leavePhase(lane)
      this.enterPhase(lane, nowMillis)
      // The rest may have ended long ago, and the lane's jobs have lacked a slot since then.
      this.trackBacklog(lane.restEndMillis)
      this.dropIfUnused(lane, nowMillis)
      this.options.onChange()
    }
  }

  private leavePhase(lane: LaneState): void {
    this.jobCounts[lane.phase] -= lane.waiting.size
    if (lane.phase === "Ready") this.ready.delete(lane)
    if (lane.phase === "Resting") this.resting.delete(lane)
  }

  private enterPhase(lane: LaneState, nowMillis: number): void {
    lane.phase = lane.computePhase(nowMillis)
    this.jobCounts[lane.phase] += lane.waiting.size
    if (lane.phase === "Ready") this.ready.add(lane)
    if (lane.phase === "Resting") this.resting.add(lane)
  }

  /** Notes whether a backlog has begun or ended with a change that took effect at `changeMillis`. */
  private trackBacklog(changeMillis: number): void {
    if (this.ready.size === 0) this.backlogSinceMillis = undefined
    else this.backlogSinceMillis ??= changeMillis
  }

  /** A lane without jobs is kept while it rests or is being cancelled, or its next job would escape that. */
  private dropIfUnused(lane: LaneState, nowMillis: number): void {
    const isInUse = lane.hasJobs || lane.isCancelling || nowMillis < lane.restEndMillis
    if (!isInUse) this.lanes.delete(lane.key)
  }

  private findOrCreateLane(key: LaneKey): LaneState {
    return this.lanes.getOrInsertComputed(
      key,
      () => new LaneState(key, this.nextTicket++, this.isPaused(key))
    )
  }

  private isPaused(key: LaneKey): boolean {
    return key !== unknownKey && this.options.isPaused(key)
  }
}
