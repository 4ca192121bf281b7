/**
 * Limits how many commands of a session are in flight to the leader. The others wait here, in the caller's
 * process, until they are _admitted_. Each session has one such queue.
 *
 * A leader spends time on each command that it receives, even on one that it then drops. If handlers are
 * cheap, a load spike could use up all of its time that way. So most commands wait at the caller, where that
 * costs least. A command still counts as in flight while it backs off between attempts, so retries replace
 * new commands instead of adding to them.
 *
 * A command is refused if too many are waiting, or if it has waited for its whole timeout. It has not been
 * sent then, so it has had no effect.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { fromReason, Overloaded, type RaftError } from "../../../RaftError.ts"
import { AdmissionQueue, type Place } from "../../raft/calls/AdmissionQueue.ts"
import { ConcurrencyLimit } from "../../raft/calls/ConcurrencyLimit.ts"
import { flooded } from "../../raft/calls/ProposalQueue.ts"
import { rememberLast } from "../../util/RememberLast.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { CountRefusals } from "../../raft/trace/Refusals.ts"
import { withMigration } from "../errors/Migrations.ts"
import type { Maintenance } from "../../raft/model/Maintenance.ts"
import type { Deadline } from "./Deadline.ts"

/** Bounds the memory of the waiting commands. */
const maxWaitingCommands = 65_536

/** The advice in the warning that is logged about refused commands. */
const describeCause = () =>
  "This process is sending commands faster than the cluster can answer them. Send fewer, make them cheaper, or look for the cause in the leader's log"

interface QueuedCommand {
  /** Succeeds when the command may be sent, and fails if it has waited for too long. */
  readonly admitted: Deferred.Deferred<void, RaftError>
  /**
   * Whether the command has been admitted, and so counts in `inFlight`. If so, it must be subtracted again,
   * even if it is interrupted before it is sent.
   */
  isInFlight: boolean
}

interface Dependencies {
  /** The time that a command has for all its waits and attempts. */
  readonly timeoutMillis: number
  readonly nowMillis: () => number
  readonly runFork: (effect: Effect.Effect<void>) => unknown
  readonly countRefusals: CountRefusals
}

export class SendQueue {
  /**
   * The error of the session's latest failed attempt. `Session` sets it, and the next command that succeeds
   * clears it. If it says that no leader can be reached, refused commands get this error.
   */
  lastError: RaftError | undefined
  /**
   * The running migration because of which an attempt has failed. It is set and cleared like `lastError`. The
   * commands in this queue are held up by the migration too, so their errors name it.
   */
  migration: Maintenance | undefined
  private readonly dependencies: Dependencies
  private readonly waiting: AdmissionQueue<QueuedCommand>
  private readonly concurrency: ConcurrencyLimit
  /**
   * In a flood, thousands of commands are refused with the same reason. They share one error, because
   * creating it is expensive.
   */
  private readonly toError = rememberLast(fromReason)
  /** The number of commands that have been started or admitted, and have not ended. */
  private inFlight = 0

  constructor(dependencies: Dependencies) {
    this.dependencies = dependencies
    this.concurrency = new ConcurrencyLimit(dependencies.nowMillis)
    // A command whose caller gives up because the queue is too long is counted as a refusal too.
    this.waiting = new AdmissionQueue((waitedMillis) =>
      dependencies.countRefusals(
        { kind: "QueueTimeout", bound: "sessionWaitMillis", limit: waitedMillis },
        1,
        describeCause
      )
    )
  }

  /**
   * Counts a new command as in flight if it may be sent at once, and returns whether it may. If so, call
   * `end` when the command has ended. If not, call `enqueue`.
   */
  tryStart(): boolean {
    if (this.waiting.size > 0 || !this.concurrency.allows(this.inFlight)) return false
    this.inFlight += 1
    return true
  }

  /**
   * Waits until the command is admitted, and then runs `send`. The queue calls `end` for such a command, so
   * `send` must not. Call this right after `tryStart`, without yielding in between.
   */
  enqueue<A>(deadline: Deadline, send: () => Effect.Effect<A, RaftError>): Effect.Effect<A, RaftError> {
    const arrivedMillis = this.dependencies.nowMillis()
    if (this.waiting.refusesNew(arrivedMillis)) return this.refuse(1, flooded)
    if (this.waiting.size >= maxWaitingCommands)
      return this.refuse(1, new Overloaded({ bound: "maxWaitingCommands", limit: maxWaitingCommands }))
    deadline.start()
    return Effect.uninterruptibleMask((restore) => {
      const admitted = Deferred.makeUnsafe<void, RaftError>()
      const place = this.waiting.add({ admitted, isInFlight: false }, arrivedMillis)
      // This Effect runs later than `tryStart`. If the other commands have ended in between, no call of `end`
      // would come to admit this one.
      if (this.waiting.size === 1) this.admitWaiting()
      // Completing the Deferred resumes this fiber synchronously. Without the yield, the command would be
      // sent from inside the `end` of another one.
      const sent = Effect.flatMap(Deferred.await(admitted), () => Effect.flatMap(Effect.yieldNow, send))
      return Effect.onExit(restore(sent), (exit) => Effect.sync(() => this.leave(place, exit)))
    })
  }

  /** Records that a command is no longer in flight, and admits waiting commands in its place. */
  end(exit: Exit.Exit<unknown, unknown>): void {
    this.inFlight -= 1
    if (exit._tag === "Success") {
      this.concurrency.onAnswered()
      this.lastError = undefined
      this.migration = undefined
    }
    if (this.waiting.size > 0) this.admitWaiting()
  }

  /** Called when an enqueued command ends in any way, whether or not it was admitted. */
  private leave(place: Place<QueuedCommand>, exit: Exit.Exit<unknown, RaftError>): void {
    if (Exit.hasInterrupts(exit)) this.waiting.abandon(place, this.dependencies.nowMillis())
    if (place.call.isInFlight) this.end(exit)
  }

  /**
   * Refuses the commands that have waited for their whole timeout, and admits as many of the others as the
   * limit allows. The queue has no timer, so overdue commands are noticed only here.
   */
  private admitWaiting(): void {
    const { nowMillis, runFork, timeoutMillis } = this.dependencies
    const overdue = this.waiting.expire(nowMillis() - timeoutMillis)
    if (overdue.length > 0) {
      const refusal = this.refuse(
        overdue.length,
        new Overloaded({ kind: "QueueTimeout", bound: "sessionWaitMillis", limit: timeoutMillis })
      )
      TimeSlice.inChunks(overdue, runFork, (chunk) =>
        chunk.forEach(({ admitted }) => Deferred.doneUnsafe(admitted, refusal))
      )
    }
    while (this.waiting.size > 0 && this.concurrency.allows(this.inFlight)) {
      this.inFlight += 1
      const command = this.waiting.take()!.call
      command.isInFlight = true
      Deferred.doneUnsafe(command.admitted, Exit.void)
    }
  }

  /**
   * Returns the failure for `count` refused commands. If the session cannot reach a leader, that is why the
   * queue is long, so they get that error, and are not counted as an overload.
   */
  private refuse(count: number, overloaded: Overloaded): Exit.Exit<never, RaftError> {
    const { lastError } = this
    if (lastError?.reason._tag === "NoLeader" || lastError?.reason._tag === "Unreachable")
      return Exit.fail(lastError)
    const reason = withMigration(overloaded, this.migration)
    this.dependencies.countRefusals(reason, count, describeCause)
    return Exit.fail(this.toError(reason))
  }
}
