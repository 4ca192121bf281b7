/**
 * Makes reads linearizable, by letting them wait until this node's state is recent enough (Raft thesis,
 * section 6.4). A read waits in two steps:
 *
 * 1. The leader confirms with a quorum that it still leads, and names the _read index_: the log index that
 *    the read must observe (see `consensus/ReadIndex.ts`).
 * 2. This node applies its log up to that index.
 *
 * Callers use {@link confirm}, and then run their query themselves. {@link PendingReads} holds the reads that
 * are waiting. A read that is not through both steps within the request timeout fails with `NoLeader`.
 *
 * The application may _postpone_ an entry for a long time, for example while a migration runs (see `NotYet`
 * in `Application.ts`). Reads that don't depend on that entry need not wait for it: see
 * {@link ReadableIndex}.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { Reason, Stop } from "../errors/Reason.ts"
import { NoLeader, NotLeader, type Overloaded } from "../errors/Unavailable.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import type { MachineId } from "../model/MachineId.ts"
import { atLeader, type ObservedNode } from "./AtLeader.ts"
import { PendingCalls } from "./PendingCalls.ts"

export interface Options {
  /** Whether a leader that holds a lease may confirm the read without asking a quorum. */
  readonly mayUseLease: boolean
  /**
   * The only state machine that the read queries, if there is one. While an entry is postponed, the read then
   * need not wait for entries that leave this machine unchanged.
   */
  readonly machine?: MachineId | undefined
}

/**
 * Provided by the application while it is postponing an entry. Returns the highest read index for which the
 * applied state can still answer the queries of `machine`. Without an argument, it answers for the state
 * machine of the postponed entry, and the node uses that result to decide whether it is lagging.
 */
export type ReadableIndex = (machine?: MachineId) => number

/**
 * Why Raft fails a read. `NotLeader` is not among these reasons, because {@link confirm} retries the read
 * after it.
 */
export type ReadFailure = NoLeader | Overloaded | Stop

/** A node that can confirm reads. */
export interface ReadingNode<Failure = Reason> extends ObservedNode<Failure> {
  /**
   * Makes one attempt: waits until the applied state is recent enough for a linearizable read, and returns
   * the read index.
   */
  readonly confirmRead: (options: Options) => Effect.Effect<LogIndex, Failure | NotLeader>
}

/**
 * Waits until the applied state is recent enough for a linearizable read, and returns the read index. If the
 * leader changes meanwhile, it asks the next one.
 */
export const confirm = <Failure extends Reason>(
  node: ReadingNode<Failure>,
  options: Options
): Effect.Effect<LogIndex, Failure | NoLeader> =>
  Effect.suspend(() => {
    const beganMillis = node.nowMillis()
    return Effect.catch(node.confirmRead(options), (reason) =>
      reason instanceof NotLeader ? confirmAtNextLeader(node, options, beganMillis) : Effect.fail(reason)
    )
  })

/**
 * Confirms a read once a leader is known, and tries again after each `NotLeader`, until a request timeout
 * after `beganMillis`. Each attempt gets only what is left of that time. That needs a timer of its own,
 * because `confirmRead` would allow it a whole new timeout.
 */
export const confirmAtNextLeader = <Failure>(
  node: ReadingNode<Failure>,
  options: Options,
  beganMillis: number
) => {
  const { requestTimeoutMillis } = node.state().config
  const attempt = () =>
    Effect.timeoutOrElse(node.confirmRead(options), {
      duration: Math.max(0, beganMillis + requestTimeoutMillis - node.nowMillis()),
      orElse: () => Effect.fail(new NoLeader({ waitedMillis: requestTimeoutMillis }))
    })
  return atLeader<LogIndex, Failure | NoLeader>(node, attempt, beganMillis)
}

interface PendingRead {
  readonly beganMillis: number
  readonly machine: MachineId | undefined
  /** Succeeds with the read index when the read may run. */
  readonly outcome: Deferred.Deferred<LogIndex, ReadFailure | NotLeader>
}

/** Reads that a quorum has confirmed, waiting for the entry at `readIndex` to be applied. */
interface ConfirmedReads {
  readonly readIndex: LogIndex
  readonly readIds: ReadonlyArray<number>
}

/** Completes a read. `read` is `undefined` if it has already ended, for example because it timed out. */
const end = (
  read: PendingRead | undefined,
  outcome: Effect.Effect<LogIndex, ReadFailure | NotLeader>
): void => {
  if (read !== undefined) Deferred.doneUnsafe(read.outcome, outcome)
}

/**
 * What the reads of a node wait for. With "Confirmed", they skip the second step, because the application
 * itself waits until it has applied the read index.
 */
export type ReadsWait = "Confirmed" | "Applied"

/** The reads on this node that are waiting for their read index to be confirmed, or to be applied. */
export class PendingReads {
  private readonly byId = new PendingCalls<PendingRead>()
  private readonly timeoutMillis: number
  private readonly until: ReadsWait
  /**
   * The reads that are in the second step. It may still have the ids of reads that have ended, which are no
   * longer in `byId`.
   */
  private awaitingApply: Array<ConfirmedReads> = []
  /** The latest index that a quorum has confirmed for a read, whether or not it was applied in time. */
  lastReadIndex: LogIndex | undefined
  /** The applier sets this while an entry is postponed, and clears it afterwards. */
  readableIndex: ReadableIndex | undefined

  constructor(timeoutMillis: number, until: ReadsWait = "Applied") {
    this.until = until
    this.timeoutMillis = timeoutMillis
  }

  get size(): number {
    return this.byId.size
  }

  /**
   * Registers a read, and returns the Effect that waits for it. `offerRequest` asks Raft to confirm the read
   * with this id, or returns why that request is refused.
   */
  run(
    beganMillis: number,
    offerRequest: (readId: number) => ReadFailure | undefined,
    machine?: MachineId
  ): Effect.Effect<LogIndex, ReadFailure | NotLeader> {
    const outcome = Deferred.makeUnsafe<LogIndex, ReadFailure | NotLeader>()
    const readId = this.byId.add({ beganMillis, outcome, machine })
    const refusal = offerRequest(readId)
    if (refusal !== undefined) this.fail([readId], refusal)
    return Effect.onInterrupt(Deferred.await(outcome), () => Effect.sync(() => this.byId.take(readId)))
  }

  /** Whether the read is still pending. */
  has(readId: number): boolean {
    return this.byId.get(readId) !== undefined
  }

  /** A quorum has confirmed the reads. They may run when `readIndex` is applied (thesis, section 6.4). */
  confirm(readIds: ReadonlyArray<number>, readIndex: LogIndex, appliedIndex: LogIndex): void {
    this.lastReadIndex = readIndex
    this.awaitingApply.push({ readIndex, readIds })
    // If reads wait only for their confirmation, treat the read index as applied.
    this.onApplied(this.until === "Applied" ? appliedIndex : readIndex)
  }

  /** Lets the confirmed reads run for which the applied state is now recent enough. */
  onApplied(appliedIndex: LogIndex): void {
    if (this.awaitingApply.length === 0) return
    const groups = this.awaitingApply
    this.awaitingApply = groups.filter(({ readIndex }) => readIndex > appliedIndex)
    for (const { readIds, readIndex } of groups) {
      if (readIndex > appliedIndex) continue
      const outcome = Effect.succeed(readIndex)
      for (const readId of readIds) end(this.byId.take(readId), outcome)
    }
    if (this.readableIndex !== undefined) this.releaseUnaffected(this.readableIndex)
  }

  /**
   * While an entry is postponed, lets those reads run whose state machine is not affected by the unapplied
   * entries up to their read index. A read that names no machine keeps waiting.
   */
  private releaseUnaffected(readableIndex: ReadableIndex): void {
    for (const { readIds, readIndex } of this.awaitingApply) {
      for (const readId of readIds) {
        const machine = this.byId.get(readId)?.machine
        if (machine !== undefined && readIndex <= readableIndex(machine))
          end(this.byId.take(readId), Effect.succeed(readIndex))
      }
    }
    this.forgetEnded()
  }

  /** Drops the groups whose reads have all ended. They would otherwise pile up while the applier is stuck. */
  private forgetEnded(): void {
    this.awaitingApply = this.awaitingApply.filter(({ readIds }) =>
      readIds.some((readId) => this.has(readId))
    )
  }

  fail(readIds: ReadonlyArray<number>, reason: ReadFailure | NotLeader): void {
    for (const readId of readIds) end(this.byId.take(readId), Effect.fail(reason))
  }

  /** Fails reads that began at `sinceMillis` or earlier. */
  expire(sinceMillis: number): void {
    // The ids are in the order in which the reads began.
    for (const read of this.byId.takeWhile(({ beganMillis }) => beganMillis <= sinceMillis))
      end(read, Effect.fail(new NoLeader({ waitedMillis: this.timeoutMillis })))
    this.forgetEnded()
  }

  /** When the oldest pending read began. */
  oldestMillis(): number | undefined {
    return this.byId.oldest()?.beganMillis
  }

  failAll(reason: Stop): void {
    for (const read of this.byId.takeWhile(() => true)) end(read, Effect.fail(reason))
  }
}
