/**
 * The time limit of one call in a session, which all of its waits and attempts share. `Session` creates one
 * for each command, and passes it to its queue and to the channel.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Monotonic from "../../util/Monotonic.ts"
import { fromReason, NoLeader, type RaftError, Unreachable } from "../../../RaftError.ts"

/**
 * The time starts to run at the first use of a deadline, and not at its construction. That way a command and
 * its first attempt share one reading of the clock.
 */
export class Deadline {
  private readonly clock: Clock.Clock
  private readonly timeoutMillis: number
  /** The monotonic time of the first use, and `undefined` until then. */
  private startedMillis: number | undefined

  constructor(clock: Clock.Clock, timeoutMillis: number) {
    this.clock = clock
    this.timeoutMillis = timeoutMillis
  }

  /** Starts the time now, unless it is already running. */
  start(): this {
    this.startedMillis ??= Monotonic.millisOf(this.clock)
    return this
  }

  /** The time that is left, for a caller that has already read the monotonic clock. */
  remainingAt(nowMillis: number): number {
    this.startedMillis ??= nowMillis
    return Math.max(0, this.timeoutMillis - (nowMillis - this.startedMillis))
  }

  get remainingMillis(): number {
    return this.remainingAt(Monotonic.millisOf(this.clock))
  }

  /** Runs `wait`. If the deadline comes first, interrupts it and fails with `error`. */
  limit<A>(wait: Effect.Effect<A, RaftError>, error: RaftError): Effect.Effect<A, RaftError> {
    return Effect.suspend(() =>
      Effect.timeoutOrElse(wait, { duration: this.remainingMillis, orElse: () => Effect.fail(error) })
    )
  }

  /**
   * `NoLeader` and `Unreachable` say how long one attempt has waited. This replaces that time with the wait
   * of the whole call, which is what the caller has experienced. It leaves alone the errors that waiting
   * cannot fix, such as that of a removed node.
   */
  withTotalWait(error: RaftError): RaftError {
    const { reason } = error
    const waitedMillis = Math.max(1, Math.round(this.timeoutMillis - this.remainingMillis))
    if (reason._tag === "NoLeader" && reason.isRemoved !== true && waitedMillis > reason.waitedMillis)
      return fromReason(new NoLeader({ waitedMillis }))
    if (reason._tag === "Unreachable" && reason.isRetryable)
      return fromReason(new Unreachable({ waitedMillis, detail: reason.detail }))
    return error
  }
}
