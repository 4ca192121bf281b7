/**
 * Measures the time in which this process did not run: its event loop was blocked, it got no CPU time, or it was stopped.
 *
 * After a pause, timers fire before the messages that arrived meanwhile are read. Without this measurement a node would
 * take its own pause for the silence of its leader, its followers or its disk (Lifeguard calls the remedy local health
 * awareness). A pause shows as the lateness of a timer that ticks all the time. Whoever asks first after a pause finds
 * that timer overdue, so the result does not depend on the order in which fibers resume.
 *
 * The time until a tick is due always counts as running. So up to one tick of each pause goes unnoticed, and the timeouts
 * of a node that is always late still expire, after a bounded number of turns of its event loop.
 */
import * as Effect from "effect/Effect"
import type { ResolvedConfig } from "./ResolvedConfig.ts"

const ticksPerElectionTimeout = 5

/** A timer that is late by less than this share of a tick is only a little busy. */
const toleratedShare = 1 / 5

/** Older pauses are forgotten by `pausedSince`. There is about one for each tick at most. */
const maxRemembered = 64

export class PauseDetector {
  private readonly nowMillis: () => number
  private readonly tickMillis: number
  /** When the next tick is due, or up to when its lateness has been counted. */
  private dueMillis = Number.POSITIVE_INFINITY
  private readonly recent: Array<{ readonly fromMillis: number; untilMillis: number }> = []
  private totalMillis = 0
  private ownMillis = 0

  constructor(config: Pick<ResolvedConfig, "electionTimeoutMillis">, nowMillis: () => number) {
    this.nowMillis = nowMillis
    this.tickMillis = Math.ceil(config.electionTimeoutMillis / ticksPerElectionTimeout)
  }

  /** The timer. No pause is noticed unless it runs. */
  readonly run: Effect.Effect<never> = Effect.suspend(() => {
    const nowMillis = this.nowMillis()
    this.totalAt(nowMillis)
    this.dueMillis = nowMillis + this.tickMillis
    return Effect.sleep(this.tickMillis)
  }).pipe(
    Effect.forever({ disableYield: true }),
    Effect.ensuring(Effect.sync(() => (this.dueMillis = Number.POSITIVE_INFINITY)))
  )

  /** The sum of all pauses until `nowMillis`, which the caller has just read from the monotonic clock. */
  totalAt(nowMillis: number): number {
    const lateMillis = nowMillis - this.dueMillis
    if (lateMillis <= this.tickMillis * toleratedShare) return this.totalMillis
    const last = this.recent.at(-1)
    if (last?.untilMillis === this.dueMillis) last.untilMillis = nowMillis
    else this.recent.push({ fromMillis: this.dueMillis, untilMillis: nowMillis })
    if (this.recent.length > maxRemembered) this.recent.shift()
    this.dueMillis = nowMillis
    this.ownMillis += lateMillis
    return (this.totalMillis += lateMillis)
  }

  /** Like {@link totalAt}, without the pauses that the disk has caused. Operators are told this one. */
  ownTotalAt(nowMillis: number): number {
    this.totalAt(nowMillis)
    return this.ownMillis
  }

  /** How much of the time between `sinceMillis` and `nowMillis` this process did not run. */
  pausedSince(sinceMillis: number, nowMillis: number): number {
    this.totalAt(nowMillis)
    let millis = 0
    for (let at = this.recent.length - 1; at >= 0 && this.recent[at]!.untilMillis > sinceMillis; at--)
      millis += this.recent[at]!.untilMillis - Math.max(this.recent[at]!.fromMillis, sinceMillis)
    return millis
  }

  /** An fsync has just blocked the event loop for `millis`. The process did not run, but the disk is to blame. */
  readonly onBlockingFsync = (millis: number): void => {
    const before = this.ownMillis
    this.ownMillis = Math.max(before, this.ownTotalAt(this.nowMillis()) - millis)
  }
}
