/**
 * The reads on this node that are waiting for Raft: first for a quorum to confirm the read index (see
 * `consensus/ReadIndex.ts`), and then for the applier to reach it.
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
  readonly mayUseLease: boolean
  /**
   * The read only queries this machine, so it need not wait for entries that leave it unchanged (see
   * {@link ReadableIndex}).
   */
  readonly machine?: MachineId | undefined
}

/**
 * While the application is postponing an entry, returns the highest read index for which the applied state
 * can still answer a machine's queries. The default is the postponed entry's machine, which also determines
 * whether the node counts as lagging.
 */
export type ReadableIndex = (machine?: MachineId) => number

/** Why Raft fails a read. After `NotLeader` the read is retried. */
export type ReadFailure = NoLeader | Overloaded | Stop

/** A node that can confirm reads. */
export interface ReadingNode<Failure = Reason> extends ObservedNode<Failure> {
  /** Waits until the applied state is recent enough for a linearizable read, and returns the read index. */
  readonly confirmRead: (options: Options) => Effect.Effect<LogIndex, Failure | NotLeader>
}

/**
 * Waits until the applied state is recent enough for a linearizable read. If the leader changes meanwhile, it
 * asks the next one.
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

/** Retries a read until the request timeout, measured from the first attempt. */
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
  /** Succeeds with the read index. */
  readonly confirmed: Deferred.Deferred<LogIndex, ReadFailure | NotLeader>
}

/** Reads that a quorum has confirmed, waiting for the entry at `readIndex` to be applied. */
interface ConfirmedReads {
  readonly readIndex: LogIndex
  readonly readIds: ReadonlyArray<number>
}

const end = (
  read: PendingRead | undefined,
  outcome: Effect.Effect<LogIndex, ReadFailure | NotLeader>
): void => {
  if (read !== undefined) Deferred.doneUnsafe(read.confirmed, outcome)
}

/**
 * With "Confirmed", a read does not wait for the applier, because the application waits for the read index
 * itself.
 */
export type ReadsWait = "Confirmed" | "Applied"

export class PendingReads {
  private readonly byId = new PendingCalls<PendingRead>()
  private readonly timeoutMillis: number
  private readonly until: ReadsWait
  private confirmed: Array<ConfirmedReads> = []
  /** The latest index that a quorum has confirmed for a read, whether or not it was applied in time. */
  lastReadIndex: LogIndex | undefined
  /** The applier sets it while an entry is postponed. */
  readableIndex: ReadableIndex | undefined

  constructor(timeoutMillis: number, until: ReadsWait = "Applied") {
    this.until = until
    this.timeoutMillis = timeoutMillis
  }

  get size(): number {
    return this.byId.size
  }

  /** Registers a read and waits. `offerRequest` passes its id to the rules, or returns why it is refused. */
  run(
    beganMillis: number,
    offerRequest: (readId: number) => ReadFailure | undefined,
    machine?: MachineId
  ): Effect.Effect<LogIndex, ReadFailure | NotLeader> {
    const confirmed = Deferred.makeUnsafe<LogIndex, ReadFailure | NotLeader>()
    const readId = this.byId.add({ beganMillis, confirmed, machine })
    const refusal = offerRequest(readId)
    if (refusal !== undefined) this.fail([readId], refusal)
    return Effect.onInterrupt(Deferred.await(confirmed), () => Effect.sync(() => this.byId.take(readId)))
  }

  /** Whether the read is still pending. */
  has(readId: number): boolean {
    return this.byId.get(readId) !== undefined
  }

  /** A quorum has confirmed the reads. They may run when `readIndex` is applied (thesis, section 6.4). */
  confirm(readIds: ReadonlyArray<number>, readIndex: LogIndex, appliedIndex: LogIndex): void {
    this.lastReadIndex = readIndex
    this.confirmed.push({ readIndex, readIds })
    this.onApplied(this.until === "Applied" ? appliedIndex : readIndex)
  }

  onApplied(appliedIndex: LogIndex): void {
    if (this.confirmed.length === 0) return
    const all = this.confirmed
    this.confirmed = all.filter(({ readIndex }) => readIndex > appliedIndex)
    for (const { readIds, readIndex } of all) {
      if (readIndex > appliedIndex) continue
      const outcome = Effect.succeed(readIndex)
      for (const readId of readIds) end(this.byId.take(readId), outcome)
    }
    if (this.readableIndex !== undefined) this.releaseUnaffected(this.readableIndex)
  }

  private releaseUnaffected(readableIndex: ReadableIndex): void {
    for (const { readIds, readIndex } of this.confirmed)
      for (const readId of readIds) {
        const machine = this.byId.get(readId)?.machine
        if (machine !== undefined && readIndex <= readableIndex(machine))
          end(this.byId.take(readId), Effect.succeed(readIndex))
      }
    this.forgetEnded()
  }

  private forgetEnded(): void {
    this.confirmed = this.confirmed.filter(({ readIds }) => readIds.some((readId) => this.has(readId)))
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
