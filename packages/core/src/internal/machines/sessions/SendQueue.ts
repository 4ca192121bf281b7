/**
 * Limits how many commands a process has on their way to the leader. The others wait here.
 *
 * A leader pays for each command that it receives, also for one that it drops. With cheap handlers, a load
 * spike would use up all its time like that. So most of the queue stands where it costs least, at the caller.
 * A command keeps its place while it backs off, so retries replace new commands instead of adding to them.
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

const describeCause = () =>
  "This process is sending commands faster than the cluster can answer them. Send fewer, make them cheaper, or look for the cause in the leader's log"

interface Command {
  readonly admitted: Deferred.Deferred<void, RaftError>
  /** Whether it counts in `running`. It may be interrupted after it was admitted, but before it is sent. */
  isRunning: boolean
}

interface Host {
  /** The time that a command has for all its waits and attempts. */
  readonly timeoutMillis: number
  readonly nowMillis: () => number
  readonly runFork: (effect: Effect.Effect<void>) => unknown
  readonly countRefusals: CountRefusals
}

export class SendQueue {
  /**
   * Why the latest attempt has failed, if nothing was answered since. If there is no leader, the waiting
   * commands fail with that.
   */
  lastError: RaftError | undefined
  /**
   * The migration for which an attempt has failed, if nothing was answered since. The commands here wait for
   * it too.
   */
  migration: Maintenance | undefined
  private readonly host: Host
  private readonly waiting: AdmissionQueue<Command>
  private readonly limit: ConcurrencyLimit
  private readonly toError = rememberLast(fromReason)
  private running = 0

  constructor(host: Host) {
    this.host = host
    this.limit = new ConcurrencyLimit(host.nowMillis)
    this.waiting = new AdmissionQueue((limit) =>
      host.countRefusals({ kind: "QueueTimeout", bound: "sessionWaitMillis", limit }, 1, describeCause)
    )
  }

  /** Whether a new command may be sent at once. If so, call `end` afterwards, and otherwise `enqueue`. */
  tryStart(): boolean {
    if (this.waiting.size > 0 || !this.limit.allows(this.running)) return false
    this.running += 1
    return true
  }

  /**
   * Waits until the command is admitted, and then runs `send`, which must not call `end`. Call it in the same
   * step as `tryStart`.
   */
  enqueue<A>(deadline: Deadline, send: () => Effect.Effect<A, RaftError>): Effect.Effect<A, RaftError> {
    const arrivedMillis = this.host.nowMillis()
    if (this.waiting.refusesNew(arrivedMillis)) return this.refuse(1, flooded)
    if (this.waiting.size >= maxWaitingCommands)
      return this.refuse(1, new Overloaded({ bound: "maxWaitingCommands", limit: maxWaitingCommands }))
    deadline.start()
    return Effect.uninterruptibleMask((restore) => {
      const admitted = Deferred.makeUnsafe<void, RaftError>()
      const place = this.waiting.add({ admitted, isRunning: false }, arrivedMillis)
      // The others may have ended since `tryStart`.
      if (this.waiting.size === 1) this.startWaiting()
      // Without the yield, the command would run inside of the call that ended another one.
      const sent = Effect.flatMap(Deferred.await(admitted), () => Effect.flatMap(Effect.yieldNow, send))
      return Effect.onExit(restore(sent), (exit) => Effect.sync(() => this.leave(place, exit)))
    })
  }

  /** A command that was sent has ended. */
  end(exit: Exit.Exit<unknown, unknown>): void {
    this.running -= 1
    if (exit._tag === "Success") {
      this.limit.onAnswered()
      this.lastError = this.migration = undefined
    }
    if (this.waiting.size > 0) this.startWaiting()
  }

  private leave(place: Place<Command>, exit: Exit.Exit<unknown, RaftError>): void {
    if (Exit.hasInterrupts(exit)) this.waiting.abandon(place, this.host.nowMillis())
    if (place.call.isRunning) this.end(exit)
  }

  private startWaiting(): void {
    const { nowMillis, runFork, timeoutMillis } = this.host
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
    while (this.waiting.size > 0 && this.limit.allows(this.running)) {
      this.running += 1
      const command = this.waiting.take()!.call
      command.isRunning = true
      Deferred.doneUnsafe(command.admitted, Exit.void)
    }
  }

  private refuse(count: number, given: Overloaded): Exit.Exit<never, RaftError> {
    const { lastError } = this
    if (lastError?.reason._tag === "NoLeader" || lastError?.reason._tag === "Unreachable")
      return Exit.fail(lastError)
    const reason = withMigration(given, this.migration)
    this.host.countRefusals(reason, count, describeCause)
    return Exit.fail(this.toError(reason))
  }
}
