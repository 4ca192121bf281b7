/**
 * What the leader knows about one lane (see `Lane.ts`): its due jobs, and what keeps them from starting.
 * `LaneSet.ts` owns these states, and chooses among them. All times are in the log's time.
 */
import type { LaneKey } from "./Lane.ts"
import { Rate } from "./Rate.ts"
import { SortedSet } from "./SortedSet.ts"

/**
 * A due job in its lane. Its payload stays in the table. The application computes `limit`, the rate and
 * `priority` for each job, so they can differ within a lane.
 */
export interface DueJob {
  readonly id: string
  readonly lane: LaneState
  readonly limit: number
  /** How long the lane rests after this job's start (see `Rate.ts`). */
  readonly gapMillis: number
  readonly priority: number
  readonly dueMillis: number
  /** Jobs are numbered as they arrive, to order those that are otherwise equal. */
  readonly arrival: number
}

export type Phase =
  /** Jobs are waiting, but an operator has paused the lane. */
  | "Paused"
  /** Jobs are waiting, but an operator is cancelling them. */
  | "Cancelling"
  /** The lane waits for a time, because of its rate or a hold. */
  | "Resting"
  /** No job is waiting. */
  | "Empty"
  /** The next job waits for a running one to end. */
  | "AtLimit"
  /** The next job lacks only a free slot. */
  | "Ready"

const byPriority = (a: DueJob, b: DueJob): number =>
  b.priority - a.priority || a.dueMillis - b.dueMillis || a.arrival - b.arrival

export class LaneState {
  readonly key: LaneKey
  /** The first of these jobs starts next. */
  readonly waiting = new SortedSet<DueJob>(byPriority)
  readonly rate = new Rate()
  runningCount = 0
  /** Of two lanes that run equally many jobs, the one with the lower ticket goes first. */
  ticket: number
  /** The end of the lane's _hold_, a time in which none of its jobs may start, after a `RetryAfter`. */
  heldUntilMillis = -Infinity
  isPaused: boolean
  /** How many cancellations of the lane's jobs are in progress (see `LaneCancellation.ts`). */
  cancellationCount = 0
  /** The result of `computePhase` at the lane's last change. */
  phase: Phase = "Empty"

  constructor(key: LaneKey, ticket: number, isPaused: boolean) {
    this.key = key
    this.ticket = ticket
    this.isPaused = isPaused
  }

  get hasJobs(): boolean {
    return this.waiting.size > 0 || this.runningCount > 0
  }

  get isCancelling(): boolean {
    return this.cancellationCount > 0
  }

  get restEndMillis(): number {
    return Math.max(this.rate.nextStartMillis, this.heldUntilMillis)
  }

  removeWaiting(job: DueJob): void {
    this.waiting.delete(job)
    this.restAfterLastJob()
  }

  countEnd(): void {
    this.runningCount -= 1
    this.restAfterLastJob()
  }

  /**
   * A lane without jobs is dropped when its rest is over, and forgets its rate. So it must also rest for the
   * gap after its last call, or its next job could be called too early.
   */
  private restAfterLastJob(): void {
    if (!this.hasJobs) this.rate.delayStartUntilNextCall()
  }

  computePhase(nowMillis: number): Phase {
    const isResting = nowMillis < this.restEndMillis
    const next = this.waiting.first()
    // A lane without waiting jobs rests even if it is paused, so that it can be dropped when the rest ends.
    if (next === undefined) return isResting ? "Resting" : "Empty"
    if (this.isPaused) return "Paused"
    if (this.isCancelling) return "Cancelling"
    if (isResting) return "Resting"
    return this.runningCount < next.limit ? "Ready" : "AtLimit"
  }
}
