/** The timers of `VirtualRuntime`, ordered by due time, and then by the order in which they were set. */
import { SortedSet } from "@effect-raft/core/unstable"

/** A scheduled timer. */
export interface Timer {
  readonly dueMillis: number
  readonly fire: () => void
  /** Counts up as timers are set, so that those with the same due time fire in that order. */
  readonly sequence: number
  /** Whether it has neither fired nor been cancelled. */
  isPending: boolean
}

export class TimerQueue {
  private readonly pending = new SortedSet<Timer>((a, b) =>
    a.dueMillis === b.dueMillis ? a.sequence - b.sequence : a.dueMillis - b.dueMillis
  )
  private nextSequence = 0

  push(dueMillis: number, fire: () => void): Timer {
    const timer: Timer = { dueMillis, fire, sequence: this.nextSequence, isPending: true }
    this.nextSequence += 1
    this.pending.add(timer)
    return timer
  }

  /** Does nothing if the timer has already fired or been cancelled. */
  cancel(timer: Timer): void {
    if (timer.isPending) this.pending.delete(timer)
    timer.isPending = false
  }

  /** When the first timer is due; infinity if there is none. */
  get nextDueMillis(): number {
    return this.pending.first()?.dueMillis ?? Infinity
  }

  /** Removes and returns the first timer. */
  pop(): Timer | undefined {
    const timer = this.pending.first()
    if (timer !== undefined) this.cancel(timer)
    return timer
  }
}
