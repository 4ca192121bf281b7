/**
 * Numbers the commands of one session, and decides which of them may be sent. This is the client's side of
 * the limits in `SessionTable`.
 *
 * The group keeps each reply for a retry, until the client _acknowledges_ it. The client does that with a
 * single number, below which all commands have ended. So one slow command makes the group keep the replies to
 * all later ones, and it has only limited space for them. A command is therefore sent only if its number is
 * within a _window_ that begins at the lowest pending number.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

/**
 * After a refusal has shrunk the window, it grows by this much for each command that ends. It grows slowly,
 * because each further refusal costs an entry in the log.
 */
const windowGrowth = 1 / 8

export class Sequences {
  /** The lowest pending number, or `next` if none is pending. All commands with lower numbers have ended. */
  acknowledgedBelow = 1
  /** The number that the next command gets. */
  private next = 1
  /**
   * The numbers of the commands that have begun and not ended. One that has had to wait for the window has a
   * Deferred, which wakes it.
   */
  private readonly pending = new Map<number, Deferred.Deferred<void> | undefined>()
  private readonly maxWindowSize: number
  /** How many numbers the window spans. It shrinks in `refused` and grows in `end`, and may be a fraction. */
  private windowSize: number
  /** The end of the window: commands with lower numbers may be sent. */
  private sendBelow = 1

  constructor(maxReplies: number) {
    this.maxWindowSize = maxReplies
    this.windowSize = maxReplies
    this.moveWindow()
  }

  get isBusy(): boolean {
    return this.pending.size > 0
  }

  /** Returns the number for a new command, which is pending until `end` is called. */
  begin(): number {
    const sequence = this.next
    this.next += 1
    this.pending.set(sequence, undefined)
    return sequence
  }

  /**
   * Records that a command will not be sent again, because it was answered, has failed or was interrupted.
   */
  end(sequence: number): void {
    this.pending.delete(sequence)
    while (this.acknowledgedBelow < this.next && !this.pending.has(this.acknowledgedBelow)) {
      this.acknowledgedBelow += 1
    }
    this.windowSize = Math.min(this.maxWindowSize, this.windowSize + windowGrowth)
    this.moveWindow()
  }

  /**
   * Records that the group has refused a command without applying it, because it has no space for more
   * replies. `acknowledgedBelow` is the number that was sent with the command. The window shrinks to the
   * commands that were ahead of this one, so it has to wait for one of them to end.
   */
  refused(sequence: number, acknowledgedBelow: number): void {
    this.windowSize = Math.min(this.windowSize, sequence - acknowledgedBelow)
    this.sendBelow = Math.min(this.sendBelow, sequence)
    this.moveWindow()
  }

  /** Whether the command is within the window, and so may be sent now. */
  hasCapacity(sequence: number): boolean {
    return sequence < this.sendBelow
  }

  /** Completes when the window reaches the command. Call it only if `hasCapacity` is false. */
  awaitCapacity(sequence: number): Effect.Effect<void> {
    const capacity = Deferred.makeUnsafe<void>()
    this.pending.set(sequence, capacity)
    // Completing the Deferred resumes this fiber synchronously. Without the yield, the command would be sent
    // from inside the `end` of another one.
    return Effect.andThen(Deferred.await(capacity), Effect.yieldNow)
  }

  /** Advances `sendBelow` to the end of the window, and wakes the commands that it passes, in order. */
  private moveWindow(): void {
    const end = this.acknowledgedBelow + Math.floor(this.windowSize)
    while (this.sendBelow < end) {
      const capacity = this.pending.get(this.sendBelow)
      this.sendBelow += 1
      if (capacity !== undefined) Deferred.doneUnsafe(capacity, Exit.void)
    }
  }
}
