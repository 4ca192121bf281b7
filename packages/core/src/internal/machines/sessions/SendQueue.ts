/**
 * Limits how many commands a process has on their way to the leader. The others wait here.
 *
 * A leader pays for each command that it receives, also for one that it refuses. With cheap handlers, a rush would use up all its
 * time like that. So the queue stands where a refusal costs least, at the caller. By Little's law, a command takes about
 * `latelyMillis` if as many are on their way as were answered in that time.
 *
 * This is also the retry budget. A command that the leader has refused keeps its place while it backs off, so retries replace new
 * commands instead of adding to them. And in a rush there are no such retries at all.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { fromReason, Overloaded, type RaftError } from "../../../RaftError.ts"
import { AdmissionQueue, type Place } from "../../raft/calls/AdmissionQueue.ts"
import { rememberLast } from "../../util/RememberLast.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { CountRefusals } from "../../raft/trace/Refusals.ts"
import { withMigration } from "../../raft/errors/Reason.ts"
import type { RunningMigration } from "../../raft/model/RunningMigration.ts"
import type { Deadline } from "./Deadline.ts"

/** So many commands may be on their way in any case. The limit then doubles with each round trip, like TCP's slow start. */
const minRunning = 64
const latelyMillis = 300

/** Bounds the memory of the waiting commands. */
const maxWaitingCommands = 65_536

/**
 * Callers without a timeout never give up. Their commands count as lost after this wait, if for a while now more have arrived
 * than were answered. A burst, or a fixed number of callers, may wait for as long as the session allows.
 */
const maxRushWaitMillis = 3000
const minRushMillis = 1000
const arrivalsPerAnswer = 1.5

/** For this time after a caller has given up, a refused command is not sent again: its own caller would not wait either. */
const noRetryMillis = 2000

/** A command still has the leader's queue before it, so it may spend only a little of its caller's patience here. */
const shedding = { shareOfPatience: 1 / 8, maxPeriods: 4 }

const describeRush = () =>
  "This process sends more commands than the cluster answers. Send fewer, make them cheaper, or check the nodes' CPU time and disks"

const describeBlock = () =>
  "The cluster answers no command at the moment. The leader's log says why, for example a disk that hangs"

const isOverloaded = (exit: Exit.Exit<unknown, RaftError>): boolean =>
  Option.getOrUndefined(Exit.findErrorOption(exit))?.reason._tag === "Overloaded"

type Turn = Place<Deferred.Deferred<void, RaftError>>

interface Host {
  /** The time that a command has for all its waits and attempts. */
  readonly timeoutMillis: number
  readonly nowMillis: () => number
  readonly runFork: (effect: Effect.Effect<void>) => unknown
  readonly countRefusals: CountRefusals
}

export class SendQueue {
  /** Why the latest attempt has failed, if nothing was answered since. If there is no leader, the waiting commands fail with that. */
  obstacle: RaftError | undefined
  /** The migration for which an attempt has failed, if nothing was answered since. The commands here wait for it too. */
  migration: RunningMigration | undefined
  private readonly host: Host
  private readonly waiting: AdmissionQueue<Turn["call"]>
  private running = 0
  /** The counts since `measure` has run. It reads the clock, which a process with few commands does not pay for. */
  private readonly unmeasured = { arrivals: 0, answers: 0 }
  private readonly lately = { arrivals: 0, answers: 0, atMillis: 0 }
  private rushSinceMillis = Number.POSITIVE_INFINITY
  private lostMillis = Number.NEGATIVE_INFINITY

  /** An error costs more than the rest of a refusal, so the refusals share one. */
  private readonly makeRefusal = rememberLast((limit: number) => {
    const reason = new Overloaded({ bound: "sessionWaitMillis", limit })
    return { reason, refusal: Exit.fail(fromReason(reason)) }
  })

  constructor(host: Host) {
    this.host = host
    this.waiting = new AdmissionQueue(host.timeoutMillis, shedding)
    this.lately.atMillis = host.nowMillis()
  }

  /** Whether a new command may be sent at once. If so, call `end` afterwards, and otherwise `whenRoom`. */
  tryStart(): boolean {
    this.unmeasured.arrivals += 1
    if (this.waiting.size > 0 || this.running >= minRunning) {
      if (this.waiting.size > 0) return false
      this.measure()
      if (!this.hasRoom()) return false
    }
    this.running += 1
    return true
  }

  /** Waits for its turn, and then runs `send`, which must not call `end`. Call it in the same step as `tryStart`. */
  whenRoom<A>(deadline: Deadline, send: () => Effect.Effect<A, RaftError>): Effect.Effect<A, RaftError> {
    const nowMillis = this.measure()
    if (this.waiting.shedsNewCall(nowMillis, this.lately.answers / latelyMillis))
      return this.toRefusal(1, this.waiting.waitLimitMillis(nowMillis))
    if (this.waiting.size >= maxWaitingCommands) {
      const reason = withMigration(
        new Overloaded({ bound: "maxWaitingCommands", limit: maxWaitingCommands }),
        this.migration
      )
      this.host.countRefusals(reason)
      return Effect.fail(fromReason(reason))
    }
    deadline.start()
    return Effect.uninterruptibleMask((restore) => {
      const turn = this.waiting.add(Deferred.makeUnsafe(), this.host.nowMillis())
      // The others may have ended since `tryStart`.
      if (this.running < minRunning) this.startWaiting()
      // Without the yield, the command would run inside of the call that ended another one.
      const sent = Effect.flatMap(Deferred.await(turn.call), () => Effect.flatMap(Effect.yieldNow, send))
      return Effect.onExit(restore(sent), (exit) => Effect.sync(() => this.leave(turn, exit)))
    })
  }

  /** A command that was sent has ended. */
  end(exit: Exit.Exit<unknown, unknown>): void {
    this.running -= 1
    if (exit._tag === "Success") {
      this.unmeasured.answers += 1
      this.obstacle = this.migration = undefined
    } else if (Exit.hasInterrupts(exit)) this.lostMillis = this.host.nowMillis()
    if (this.waiting.size > 0) this.startWaiting()
  }

  /** Whether a command that the leader has refused with `Overloaded` may be sent again. */
  mayRetry(): boolean {
    const nowMillis = this.measure()
    return this.isBlocked() || (!this.isOutpaced() && nowMillis - this.lostMillis >= noRetryMillis)
  }

  private leave(turn: Turn, exit: Exit.Exit<unknown, RaftError>): void {
    const wasSent = turn.call.effect === Exit.void
    if (Exit.isSuccess(exit)) this.waiting.onAnswered()
    // If the leader sheds the commands that have waited here, their callers do not get to the point of giving up.
    else if (Exit.hasInterrupts(exit) || (wasSent && isOverloaded(exit)))
      this.waiting.onAbandoned(turn, (this.lostMillis = this.host.nowMillis()))
    if (wasSent) this.end(exit)
  }

  private startWaiting(): void {
    this.refuseOverdue(this.measure())
    while (this.waiting.size > 0 && this.hasRoom()) {
      this.running += 1
      Deferred.doneUnsafe(this.waiting.take()!.call, Exit.void)
    }
  }

  private refuseOverdue(nowMillis: number): void {
    const { runFork, timeoutMillis } = this.host
    const overdue: Array<Turn["call"]> = []
    while (nowMillis - this.rushSinceMillis >= minRushMillis) {
      const oldest = this.waiting.peek()
      if (oldest === undefined || nowMillis - oldest.arrivedMillis < maxRushWaitMillis) break
      this.waiting.onAbandoned(oldest, oldest.arrivedMillis + maxRushWaitMillis)
      overdue.push(oldest.call)
    }
    const isRush = overdue.length > 0
    const refused = overdue.concat(this.waiting.takeOverdue(nowMillis))
    if (refused.length === 0) return
    const limitMillis = Math.min(
      this.waiting.waitLimitMillis(nowMillis),
      isRush ? maxRushWaitMillis : timeoutMillis
    )
    const refusal = this.toRefusal(refused.length, limitMillis)
    TimeSlice.inChunks(refused, runFork, (chunk) => {
      for (const turn of chunk) Deferred.doneUnsafe(turn, refusal)
    })
  }

  private toRefusal(count: number, limitMillis: number): Exit.Exit<never, RaftError> {
    const { obstacle } = this
    if (obstacle?.reason._tag === "NoLeader" || obstacle?.reason._tag === "Unreachable")
      return Exit.fail(obstacle)
    const shared = this.makeRefusal(Math.round(limitMillis))
    const reason = this.migration === undefined ? shared.reason : withMigration(shared.reason, this.migration)
    this.host.countRefusals(reason, count, this.isBlocked() ? describeBlock : describeRush)
    return reason === shared.reason ? shared.refusal : Exit.fail(fromReason(reason))
  }

  private hasRoom(): boolean {
    return this.running < minRunning + this.lately.answers
  }

  /** If nothing is answered, the cluster is not busy but blocked, as by an election or a migration. Commands wait for that to end. */
  private isBlocked(): boolean {
    return this.lately.answers < 0.01
  }

  private isOutpaced(): boolean {
    return this.lately.arrivals > arrivalsPerAnswer * this.lately.answers + 2
  }

  /** Updates the counts of the last `latelyMillis`, in which older events weigh less and less. Returns the time. */
  private measure(): number {
    const { lately, unmeasured } = this
    const nowMillis = this.host.nowMillis()
    const periods = (nowMillis - lately.atMillis) / latelyMillis
    const kept = Math.exp(-periods)
    // The new events are taken to be spread evenly over the time since the last call.
    const weight = periods > 0 ? (1 - kept) / periods : 1
    const wasBlocked = kept * lately.answers < 0.01
    lately.arrivals = kept * lately.arrivals + weight * unmeasured.arrivals
    lately.answers = kept * lately.answers + weight * unmeasured.answers
    lately.atMillis = nowMillis
    unmeasured.arrivals = unmeasured.answers = 0
    this.rushSinceMillis =
      wasBlocked || !this.isOutpaced() ? Number.POSITIVE_INFINITY : Math.min(this.rushSinceMillis, nowMillis)
    return nowMillis
  }
}
