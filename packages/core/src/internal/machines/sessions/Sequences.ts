/**
 * The sequence numbers of one session's commands. The group keeps the reply to a command until all earlier commands have
 * ended. So a command is sent only if its number is less than `window` above the lowest pending one. The others wait here, by
 * the same rule as at the leader (see `AdmissionQueue`).
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { fromReason, Overloaded, type RaftError } from "../../../RaftError.ts"
import { AdmissionQueue, type Place } from "../../raft/calls/AdmissionQueue.ts"
import type { CountRefusals } from "../../raft/trace/Refusals.ts"

type Room = Deferred.Deferred<void, RaftError>

const describeCause = () =>
  "This process sends more commands than the cluster can serve, and their callers give up. Send fewer, or make them cheaper"

export class Sequences {
  /** The lowest pending number. All lower ones are acknowledged. */
  acknowledgedBelow = 1
  private next = 1
  /** The pending numbers. A command that has had to wait for room has a place. */
  private readonly pending = new Map<number, Place<Room> | undefined>()
  /** Each command has its own deadline, so the queue needs none. */
  private readonly waiting = new AdmissionQueue<Room>(Number.POSITIVE_INFINITY)
  private readonly maxWindow: number
  private window: number
  /** Commands below this number may be sent. */
  private sendBelow = 1
  private readonly nowMillis: () => number
  private readonly countRefusals: CountRefusals

  constructor(maxReplies: number, nowMillis: () => number, countRefusals: CountRefusals) {
    this.maxWindow = maxReplies
    this.window = maxReplies
    this.nowMillis = nowMillis
    this.countRefusals = countRefusals
    this.moveWindow()
  }

  get isBusy(): boolean {
    return this.pending.size > 0
  }

  begin(): number {
    const sequence = this.next++
    this.pending.set(sequence, undefined)
    return sequence
  }

  /** The command has ended with this result. */
  end(sequence: number, exit: Exit.Exit<unknown, unknown>): void {
    const place = this.pending.get(sequence)
    this.pending.delete(sequence)
    while (this.acknowledgedBelow < this.next && !this.pending.has(this.acknowledgedBelow)) {
      this.acknowledgedBelow += 1
    }
    if (place !== undefined) this.leaveQueue(place, exit)
    // Slow growth, because each refused command is an entry in the log.
    if (place === undefined || Exit.isSuccess(exit))
      this.window = Math.min(this.maxWindow, this.window + 1 / 8)
    this.moveWindow()
  }

  /**
   * The group refused this command without applying it: the kept replies to the commands from `acknowledgedBelow` up to it
   * fill `maxSessionReplyBytes`. So fewer commands are sent at a time.
   */
  refused(sequence: number, acknowledgedBelow: number): void {
    this.window = Math.min(this.window, sequence - acknowledgedBelow)
    this.sendBelow = Math.min(this.sendBelow, sequence)
    this.moveWindow()
  }

  hasCapacity(sequence: number): boolean {
    return sequence < this.sendBelow
  }

  /** Completes when the command may be sent. Fails if callers give up, and this command has waited for too long. */
  room(sequence: number): Effect.Effect<void, RaftError> {
    const room: Room = Deferred.makeUnsafe()
    this.pending.set(sequence, this.waiting.add(room, this.nowMillis()))
    // Without the yield, the command would run inside of the call that ended another one.
    return Effect.flatMap(Effect.exit(Deferred.await(room)), (exit) => Effect.andThen(Effect.yieldNow, exit))
  }

  private leaveQueue(place: Place<Room>, exit: Exit.Exit<unknown, unknown>): void {
    const nowMillis = this.nowMillis()
    // A command that ends while it waits has reached its deadline.
    if (Exit.hasInterrupts(exit) || !Deferred.isDoneUnsafe(place.call))
      this.waiting.onAbandoned(place, nowMillis)
    else if (Exit.isSuccess(exit)) this.waiting.onAnswered()
    const overdue = this.waiting.takeOverdue(nowMillis)
    if (overdue.length === 0) return
    const limit = Math.round(this.waiting.waitLimitMillis(nowMillis))
    const reason = new Overloaded({ bound: sessionWait, limit })
    this.countRefusals(reason, overdue.length, describeCause)
    const refusal = Exit.fail(fromReason(reason))
    for (const room of overdue) Deferred.doneUnsafe(room, refusal)
  }

  /** Wakes the commands for which there is room now, in order. */
  private moveWindow(): void {
    const end = this.acknowledgedBelow + Math.floor(this.window)
    while (this.sendBelow < end) {
      const place = this.pending.get(this.sendBelow++)
      if (place !== undefined && this.waiting.remove(place)) Deferred.doneUnsafe(place.call, Exit.void)
    }
  }
}

/** The `bound` of a command that was refused while it waited for room in its session. */
export const sessionWait = "sessionWaitMillis"
