/**
 * The `Application` for an `OnDiskStateMachine`.
 *
 * Raft's applier is synchronous and the engine is not, so the engine runs one batch ahead: it applies the
 * next entries first, and the applier then only hands out the results. No command or read is answered before
 * the engine's write. The engine never gets ahead of this node's durable log, so an engine that is ahead at
 * startup has been paired with the wrong log.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import { type Application, type ApplyMessage, NotYet } from "../Application.ts"
import { CommandCost } from "../calls/CommandCost.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as Replay from "../consensus/Replay.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { maxBatchEntries } from "../node/Applier.ts"
import type { CommandEntry } from "../ports/OnDiskStateMachine.ts"
import type { Raft } from "../Raft.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"
import type { Turn } from "../trace/RaftTrace.ts"
import * as EngineSnapshots from "./EngineSnapshots.ts"
import type { Batch, Engine } from "./Engine.ts"

/**
 * Caps the cost recorded for a single-command batch, so that the log's window stays wide enough for larger
 * batches to form.
 */
const loneCommandMillis = 20

/**
 * The engine's marginal cost per command. The applier's own measurement would only time a lookup. A call's
 * fixed overhead, such as an fsync, is excluded: it would close the log's window, when the remedy is larger
 * batches.
 */
export class EngineCost extends CommandCost {
  private fixedMillis = 0

  override onHandled(): void {}

  onBatch(millis: number, commands: number): void {
    this.fixedMillis = commands > 1 ? Math.min(this.fixedMillis, millis) : millis
    if (commands === 1) super.onHandled(Math.min(millis, loneCommandMillis))
    if (commands > 1) super.onHandled((millis - this.fixedMillis) / (commands - 1))
  }
}

export const make = (raft: Raft, engine: Engine, cost: EngineCost): Application<Uint8Array | undefined> => {
  const { applier, node } = raft
  const snapshots = EngineSnapshots.make(raft, engine)
  const turned = Latch.makeUnsafe(false)
  const transferIfStalled = makeTransfer(raft, engine)
  /** The results of the engine's last batch that the applier has not handed out yet, in reverse order. */
  let results: Array<Uint8Array> = []

  const applyAhead = (message: ApplyMessage): Effect.Effect<void> => {
    if (engine.index() > applier.appliedIndex()) return Effect.void
    const { durableIndex } = node.state().durability
    if (durableIndex <= engine.index()) {
      turned.closeUnsafe()
      return Effect.flatMap(turned.await, () => applyAhead(message))
    }
    const batch = takeBatch(message.log, engine.index(), Math.min(message.commitIndex, durableIndex))
    return Effect.map(engine.apply(batch), (replies) => {
      cost.onBatch(engine.lastApplyMillis(), replies.length)
      results = replies.toReversed()
    })
  }
  /**
   * Ends the applier's batch where the engine's batch ends. The applier then continues with the same message.
   */
  let notYet: NotYet | undefined

  return {
    withBatch: (first, message) => {
      notYet = new NotYet((batch) => Effect.andThen(applyAhead(message), batch))
      return notYet.withBatch(first)
    },
    apply: ({ index, kind }) =>
      index > engine.index() ? notYet : kind === "Command" ? results.pop() : undefined,
    recover: Effect.fnUntraced(function* (onRestored) {
      if (engine.index() === 0) return
      onRestored({ index: engine.index(), sizeBytes: 0 })
      // A crash may have left a copy that is no longer needed.
      const reader = yield* node.store.snapshots.reader
      if (reader !== undefined && reader.meta.lastIndex <= engine.index()) yield* snapshots.install(reader)
    }, Effect.scoped),
    restore: () => ({
      neededBytes: () => 0,
      add: constVoid,
      finish: constVoid,
      install: (reader, finish) =>
        Effect.map(snapshots.install(reader), () => {
          results = []
          finish(0)
        })
    }),
    snapshot: snapshots.mark,
    snapshotHints: snapshots.hints,
    copyForPeer: snapshots.copyForPeer,
    onTurn: (turn) => {
      turned.openUnsafe()
      if (turn.after.role._tag === "Leader") transferIfStalled(turn)
    }
  }
}

/**
 * The commands among the entries after `index`. They are copied into one buffer, which is much cheaper than a
 * buffer per command.
 */
const takeBatch = (log: RaftLog.RaftLog, index: LogIndex.LogIndex, maxIndex: number): Batch => {
  const end = LogIndex.LogIndex.make(Math.min(maxIndex, index + maxBatchEntries))
  const payloads: Array<Uint8Array> = []
  const entries: Array<CommandEntry> = []
  let [lastIndex, bytes] = [index, 0]
  for (const block of RaftLog.blocksBetween(log, LogIndex.plus(index, 1), end))
    while (lastIndex < LogEntry.lastIndex(block) && bytes < chunkBytes) {
      lastIndex = LogIndex.plus(lastIndex, 1)
      const { kind, payload, timestampMillis } = LogEntry.entryAt(block, lastIndex)
      if (kind !== "Command") continue
      payloads.push(payload)
      entries.push({ index: lastIndex, timestampMillis })
      bytes += payload.byteLength
    }
  const buffer = new Uint8Array(bytes)
  let offset = 0
  const commands = payloads.map((payload) => {
    buffer.set(payload, offset)
    return buffer.subarray(offset, (offset += payload.byteLength))
  })
  return { commands, entries, lastIndex }
}

/** The transfer backoff is reset after this long without a transfer. */
const forgetMillis = 600_000

/**
 * Transfers the leadership when the engine hangs or is slow (see `Replay.isStalled`). Call it after each turn
 * of a leader.
 *
 * It is not enough that a voter is ahead: equally slow engines take turns at that, because their batches end
 * at different times. But none of them lags less than half as much as another. So the leader's lag counts
 * only while, at each check, a voter has applied all that was committed at the previous check, a quarter of
 * that lag ago.
 */
const makeTransfer = ({ applier, calls, node }: Raft, engine: Engine) => {
  let [transfers, lastMillis] = [0, Number.NEGATIVE_INFINITY]
  let check = { term: 0, commitIndex: 0, dueMillis: 0 }
  let keepsUpSinceMillis = 0
  return ({ after, nowMillis }: Turn): void => {
    const { commitIndex, config, currentTerm: term } = after
    if (term === check.term && nowMillis < check.dueMillis) return
    const readings = { nowMillis, wallMillis: node.wallMillis(), jitter: 0 }
    const checkedIndex = check.commitIndex
    const successor = Replay.findSuccessor(after, checkedIndex, readings)
    if (term !== check.term || successor === undefined) keepsUpSinceMillis = nowMillis
    const lagMillis = node.health.current().lagMillis ?? 0
    check = {
      term,
      commitIndex,
      dueMillis: nowMillis + Math.max(config.electionTimeoutMillis, lagMillis / 4)
    }
    // A voter can keep up for a few checks by luck. So that time counts less, unless one call hangs.
    const keptUpMillis = nowMillis - keepsUpSinceMillis
    const hungMillis = Math.min(keptUpMillis, 1000 * engine.callSeconds())
    const stalledMillis = Math.min(lagMillis, Math.max(hungMillis, keptUpMillis / 3))
    if (nowMillis - lastMillis > forgetMillis) transfers = 0
    if (!Replay.isStalled(after, stalledMillis, transfers, nowMillis)) return
    // A preferred leader that is only a little less slow would not help.
    const to = Replay.findSuccessor(after, Math.max(applier.appliedIndex() + 1, checkedIndex), readings)
    if (to === undefined) return
    transfers += 1
    lastMillis = nowMillis
    node.supervisor.runFork(
      Effect.logWarning(
        `This leader is transferring leadership to ${to}, because its state machine lags ${lagMillis} ms behind the log. Check the engine and its disk`
      ).pipe(
        Effect.andThen(calls.admin.transferLeadership(to, "Automatic")),
        Effect.catch(({ message }) => Effect.logWarning(`The leadership transfer failed: ${message}`)),
        Effect.asVoid
      )
    )
  }
}
