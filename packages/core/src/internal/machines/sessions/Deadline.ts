/** The time limit of one call in a session, which all its waits and attempts share. */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Monotonic from "../../util/Monotonic.ts"
import { fromReason, NoLeader, type RaftError, Unreachable } from "../../../RaftError.ts"

/**
 * It starts when it is first read, so that a command and its first attempt share one reading of the clock.
 */
export class Deadline {
  private readonly clock: Clock.Clock
  private readonly timeoutMillis: number
  private startedMillis: number | undefined

  constructor(clock: Clock.Clock, timeoutMillis: number) {
    this.clock = clock
    this.timeoutMillis = timeoutMillis
  }

  start(): this {
    this.startedMillis ??= Monotonic.millisOf(this.clock)
    return this
  }

  /** `nowMillis` is a reading of the monotonic clock. */
  remainingAt(nowMillis: number): number {
    this.startedMillis ??= nowMillis
    return Math.max(0, this.timeoutMillis - (nowMillis - this.startedMillis))
  }

  get remainingMillis(): number {
    return this.remainingAt(Monotonic.millisOf(this.clock))
  }

  /** Interrupts a wait at the deadline, and fails with `error`. */
  limit<A>(wait: Effect.Effect<A, RaftError>, error: RaftError): Effect.Effect<A, RaftError> {
    return Effect.suspend(() =>
      Effect.timeoutOrElse(wait, { duration: this.remainingMillis, orElse: () => Effect.fail(error) })
    )
  }

  /** Makes the error of the last attempt state how long the whole call has waited. */
  withTotalWait(error: RaftError): RaftError {
    const { reason } = error
    const waitedMillis = Math.max(1, Math.round(this.timeoutMillis - this.remainingMillis))
    if (reason._tag === "NoLeader" && reason.isRemoved !== true && waitedMillis > reason.waitedMillis)
      return fromReason(new NoLeader({ waitedMillis }))
    return reason._tag === "Unreachable" && reason.isRetryable
      ? fromReason(new Unreachable({ waitedMillis, detail: reason.detail }))
      : error
  }
}
