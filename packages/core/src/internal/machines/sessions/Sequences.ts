import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

/**
 * The sequence numbers of one session's commands. The group keeps the reply to a command until all earlier
 * commands have ended. So a command is sent only if its number is less than `window` above the lowest pending
 * one.
 */
export class Sequences {
  /** The lowest pending number. All lower ones are acknowledged. */
  acknowledgedBelow = 1
  private next = 1
  /** The pending numbers. A command that waits for capacity has a Deferred. */
  private readonly pending = new Map<number, Deferred.Deferred<void> | undefined>()
  private readonly maxWindow: number
  private window: number
  /** Commands below this number may be sent. */
  private sendBelow = 1

  constructor(maxReplies: number) {
    this.maxWindow = maxReplies
    this.window = maxReplies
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

  end(sequence: number): void {
    this.pending.delete(sequence)
    while (this.acknowledgedBelow < this.next && !this.pending.has(this.acknowledgedBelow)) {
      this.acknowledgedBelow += 1
    }
    // Slow growth, because each refused command is an entry in the log.
    this.window = Math.min(this.maxWindow, this.window + 1 / 8)
    this.moveWindow()
  }

  /**
   * The group refused this command without applying it: the kept replies to the commands from
   * `acknowledgedBelow` up to it fill `maxSessionReplyBytes`. So fewer commands are sent at a time.
   */
  refused(sequence: number, acknowledgedBelow: number): void {
    this.window = Math.min(this.window, sequence - acknowledgedBelow)
    this.sendBelow = Math.min(this.sendBelow, sequence)
    this.moveWindow()
  }

  hasCapacity(sequence: number): boolean {
    return sequence < this.sendBelow
  }

  /** Completes when the command may be sent. */
  awaitCapacity(sequence: number): Effect.Effect<void> {
    const capacity = Deferred.makeUnsafe<void>()
    this.pending.set(sequence, capacity)
    // Without the yield, the command would run inside of the call that ended another one.
    return Effect.andThen(Deferred.await(capacity), Effect.yieldNow)
  }

  /** Wakes the commands for which there is capacity now, in order. */
  private moveWindow(): void {
    const end = this.acknowledgedBelow + Math.floor(this.window)
    while (this.sendBelow < end) {
      const capacity = this.pending.get(this.sendBelow++)
      if (capacity !== undefined) Deferred.doneUnsafe(capacity, Exit.void)
    }
  }
}
