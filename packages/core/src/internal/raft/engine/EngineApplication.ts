/**
 * The `Application` through which Raft drives the user's storage _engine_, an `OnDiskStateMachine`.
 *
 * Raft's _applier_, the fiber that applies committed entries, calls `apply` synchronously for each entry. The
 * engine is asynchronous, and takes whole batches. So the engine runs one batch ahead: `withBatch` first has
 * it apply the next entries, and `apply` then only hands out the results. No command or read is answered
 * before the engine's write.
 *
 * The engine never gets ahead of this node's durable log. So if an engine is ahead of its log at startup, a
 * power failure cannot be the cause: it has been paired with the wrong log, and `Position.find` refuses it.
 *
 * This file also measures what a command costs the engine, and has a leader with a stalled engine transfer
 * its leadership. Snapshots are in `EngineSnapshots`.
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
import type { NodeId } from "../model/NodeId.ts"
import { maxBatchEntries } from "../node/Applier.ts"
import type { CommandEntry } from "../ports/OnDiskStateMachine.ts"
import type { Raft } from "../Raft.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"
import type { Turn } from "../trace/RaftTrace.ts"
import * as EngineSnapshots from "./EngineSnapshots.ts"
import type { Batch, Engine } from "./Engine.ts"

/**
 * The most that a batch with a single command is recorded to cost. The time of such a batch cannot be split
 * into overhead and command. If a slow one counted in full, the leader would admit so few commands at a time
 * that no larger batch could form.
 */
const maxLoneCommandMillis = 20

/**
 * Estimates how much time each additional command in a batch costs the engine. The leader uses the estimate
 * to limit the unapplied work in its log (see `node/LogAdmission.ts`).
 *
 * The fixed overhead of a call, such as an fsync, is left out. If it counted, the leader would admit fewer
 * commands at a time, although the remedy for a high overhead is larger batches.
 */
export class EngineCost extends CommandCost {
  /**
   * The estimated overhead of a call: the time of the latest batch with at most one command, or that of a
   * later batch if it was faster.
   */
  private overheadMillis = 0

  /** Ignores the applier's own measurements, which only time the lookup of a result. */
  override onHandled(): void {}

  /** Records that the engine took `millis` for a batch with this number of commands. */
  onBatch(millis: number, commandCount: number): void {
    if (commandCount <= 1) {
      this.overheadMillis = millis
      if (commandCount === 1) super.onHandled(Math.min(millis, maxLoneCommandMillis))
      return
    }
    this.overheadMillis = Math.min(this.overheadMillis, millis)
    // The overhead is taken to include the first command.
    super.onHandled((millis - this.overheadMillis) / (commandCount - 1))
  }
}

export const make = (raft: Raft, engine: Engine, cost: EngineCost): Application<Uint8Array | undefined> => {
  const { applier, node } = raft
  const snapshots = EngineSnapshots.make(raft, engine)
  /** Opened after each _turn_, in which the node handles a batch of events and updates its Raft state. */
  const nextTurn = Latch.makeUnsafe(false)
  const transferIfStalled = makeStallCheck(raft, engine)
  /**
   * The results of the engine's last batch that the applier has not handed out yet. They are in reverse
   * order, so that `pop` returns the next one.
   */
  let pendingResults: Array<Uint8Array> = []
  /**
   * What `apply` returns for an entry that the engine has not applied yet. It ends the applier's batch there,
   * and has the engine apply more before the next one. `withBatch` sets it before the first call to `apply`.
   */
  let notYet: NotYet | undefined

  /** Has the engine apply the next batch of entries that are both committed and durable on this node. */
  const applyAhead = (message: ApplyMessage): Effect.Effect<void> => {
    // The applier's batch may have ended before it had handed out all results of the engine's last batch.
    if (engine.index() > applier.appliedIndex()) return Effect.void

    // An entry can be committed by other nodes before this one has written it. Only a turn changes
    // `durableIndex`, so look again after the next one.
    const { durableIndex } = node.state().durability
    if (durableIndex <= engine.index()) {
      nextTurn.closeUnsafe()
      return Effect.flatMap(nextTurn.await, () => applyAhead(message))
    }

    const batch = collectBatch(message.log, engine.index(), Math.min(message.commitIndex, durableIndex))
    return Effect.map(engine.apply(batch), (results) => {
      cost.onBatch(engine.lastApplyMillis(), results.length)
      pendingResults = results.toReversed()
    })
  }

  return {
    withBatch: (firstBatch, message) => {
      // The first batch and those after a `NotYet` need the same preparation, so they share this wrapper.
      notYet = new NotYet((batch) => Effect.andThen(applyAhead(message), batch))
      return notYet.withBatch(firstBatch)
    },
    apply: ({ index, kind }) => {
      if (index > engine.index()) return notYet
      // The engine gets only commands, so Raft's own entries have no result.
      return kind === "Command" ? pendingResults.pop() : undefined
    },
    recover: Effect.fnUntraced(function* (onRestored) {
      // The engine is empty, or needs the stored snapshot, which the applier will then pass to `restore`.
      if (engine.index() === 0) return
      onRestored({ index: engine.index(), sizeBytes: 0 })
      // A crash just after an install may have left the installed copy of the state in the store. The engine
      // already has that state, so `install` only removes the copy.
      const reader = yield* node.store.snapshots.reader
      if (reader !== undefined && reader.meta.lastIndex <= engine.index()) yield* snapshots.install(reader)
    }, Effect.scoped),
    // Nothing is built in memory as the chunks of a snapshot arrive. The engine reads the whole snapshot from
    // the store in `install`.
    restore: () => ({
      neededBytes: () => 0,
      add: constVoid,
      finish: constVoid,
      install: (reader, finish) =>
        Effect.map(snapshots.install(reader), () => {
          // The snapshot covers the entries of these results, so the applier will not ask for them.
          pendingResults = []
          // The copy is removed after the install, so 0 bytes stay in the store.
          finish(0)
        })
    }),
    snapshot: snapshots.mark,
    snapshotHints: snapshots.hints,
    copyForPeer: snapshots.copyForPeer,
    onTurn: (turn) => {
      nextTurn.openUnsafe()
      if (turn.after.role._tag === "Leader") transferIfStalled(turn)
    }
  }
}

/**
 * Collects the commands among the entries after `afterIndex`, up to `maxIndex`. The batch ends earlier after
 * `maxBatchEntries` entries, or once its commands have reached a size of `chunkBytes`.
 */
const collectBatch = (log: RaftLog.RaftLog, afterIndex: LogIndex.LogIndex, maxIndex: number): Batch => {
  const endIndex = LogIndex.LogIndex.make(Math.min(maxIndex, afterIndex + maxBatchEntries))
  const payloads: Array<Uint8Array> = []
  const entries: Array<CommandEntry> = []
  let lastIndex = afterIndex
  let totalBytes = 0
  for (const block of RaftLog.blocksBetween(log, LogIndex.plus(afterIndex, 1), endIndex)) {
    while (lastIndex < LogEntry.lastIndex(block) && totalBytes < chunkBytes) {
      lastIndex = LogIndex.plus(lastIndex, 1)
      const { kind, payload, timestampMillis } = LogEntry.entryAt(block, lastIndex)
      if (kind !== "Command") continue
      payloads.push(payload)
      entries.push({ index: lastIndex, timestampMillis })
      totalBytes += payload.byteLength
    }
  }

  // The engine gets copies, so that it cannot change the log. One buffer for all of them is much cheaper than
  // a buffer per command.
  const buffer = new Uint8Array(totalBytes)
  let offset = 0
  const commands = payloads.map((payload) => {
    const start = offset
    offset += payload.byteLength
    buffer.set(payload, start)
    return buffer.subarray(start, offset)
  })
  return { commands, entries, lastIndex }
}

/**
 * Each transfer doubles the stall that the next one needs (see `Replay.isStalled`). That backoff is reset
 * after this long without a transfer.
 */
const backoffResetMillis = 600_000

/**
 * Returns a function to call after each turn of a leader. It transfers the leadership if this node's engine
 * hangs or is slow, and another voter's engine does clearly better.
 *
 * It is not enough that a voter is ahead of the leader. Equally slow engines take turns at being ahead,
 * because their batches end at different times, so the leadership would go round in circles. But none of them
 * lags less than half as much as another. So the leader looks for a voter that lags much less than that.
 *
 * It checks at intervals of a quarter of its own lag, and at least an election timeout. At a check, a voter
 * _keeps up_ if it has applied everything that was committed at the previous check. The leader counts as
 * stalled only for as long as some voter has kept up at every check.
 */
const makeStallCheck = ({ applier, calls, node }: Raft, engine: Engine) => {
  /** The number of transfers that this check has begun since the backoff was last reset. */
  let recentTransfers = 0
  let lastTransferMillis = Number.NEGATIVE_INFINITY
  /** The term and the commit index at the latest check, and when the next one is due. */
  let lastCheck = { term: 0, commitIndex: 0, nextDueMillis: 0 }
  /** The time of the latest check at which no voter kept up, or which was the first of its term. */
  let keepsUpSinceMillis = 0

  const beginTransfer = (to: NodeId, lagMillis: number): void => {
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

  return ({ after, nowMillis }: Turn): void => {
    const { commitIndex, config, currentTerm: term } = after
    const isNewTerm = term !== lastCheck.term
    if (!isNewTerm && nowMillis < lastCheck.nextDueMillis) return

    const readings = { nowMillis, wallMillis: node.wallMillis(), jitter: 0 }
    const previousCommitIndex = lastCheck.commitIndex
    const someVoterKeepsUp = Replay.findSuccessor(after, previousCommitIndex, readings) !== undefined
    if (isNewTerm || !someVoterKeepsUp) keepsUpSinceMillis = nowMillis
    const lagMillis = node.health.current().lagMillis ?? 0
    const intervalMillis = Math.max(config.electionTimeoutMillis, lagMillis / 4)
    lastCheck = { term, commitIndex, nextDueMillis: nowMillis + intervalMillis }

    // If the speed of the engines varies, a voter can keep up for a few checks by luck. So only a third of
    // that time counts, except that the time for which this engine has been stuck in its current call counts
    // in full. The stall is never longer than the leader's own lag.
    const keptUpMillis = nowMillis - keepsUpSinceMillis
    const hungMillis = Math.min(keptUpMillis, 1000 * engine.callSeconds())
    const stalledMillis = Math.min(lagMillis, Math.max(hungMillis, keptUpMillis / 3))
    if (nowMillis - lastTransferMillis > backoffResetMillis) recentTransfers = 0
    if (!Replay.isStalled(after, stalledMillis, recentTransfers, nowMillis)) return

    // The successor must be ahead of this node, and must keep up itself. Otherwise `findSuccessor` could
    // choose a preferred leader that is only a little less slow, which would not help.
    const minAppliedIndex = Math.max(applier.appliedIndex() + 1, previousCommitIndex)
    const successor = Replay.findSuccessor(after, minAppliedIndex, readings)
    if (successor === undefined) return
    recentTransfers += 1
    lastTransferMillis = nowMillis
    beginTransfer(successor, lagMillis)
  }
}
