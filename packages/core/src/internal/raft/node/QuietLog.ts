/**
 * The timer that tells the actor, the fiber that owns the Raft state, when the log has become _quiet_: the
 * node has written nothing for a heartbeat interval. The rules then store the commit index (see
 * `StableStorage.storeCommitIndex`).
 *
 * The timer runs in every role and across terms, because a follower that has lost its leader must store the
 * index too. It only posts the event `LogQuiet`, and never changes the state.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import type { Application } from "../Application.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { isCommitIndexWritten } from "../consensus/StableStorage.ts"
import type { Node } from "./Node.ts"

/**
 * How much longer the commit index may stay unwritten if only the application's timers have advanced it. The
 * key-value store runs a timer every second while it has leases. With this wait, each of those entries stores
 * the index for the one before, so an otherwise idle node writes once a second instead of twice.
 */
const timerDelayMillis = 1500

/**
 * Forks the timer into the current Scope. The actor calls `onCommitted` whenever the commit index has
 * advanced. Once that index is written, the timer waits for the next such call, so an idle node neither
 * writes nor wakes up for it.
 */
export const start = Effect.fnUntraced(function* (
  { config, mailbox, state, supervisor }: Node,
  { isTimer }: Pick<Application, "isTimer">
) {
  const committed = Latch.makeUnsafe(false)
  const run = Effect.gen(function* () {
    while (true) {
      if (isCommitIndexWritten(state())) {
        committed.closeUnsafe()
        yield* committed.await
      }
      if (isTimer !== undefined && areAllUnwritten(state(), isTimer)) {
        committed.closeUnsafe()
        const nextCommit = yield* Effect.timeoutOption(committed.await, timerDelayMillis)
        if (Option.isSome(nextCommit)) continue
      }
      const { durableSeq } = state().durability
      yield* Effect.sleep(config.heartbeatIntervalMillis)
      // A write that was still in progress when the interval began counts too. Otherwise a busy node with a
      // slow disk would look quiet, and its next entries would wait behind an additional fsync.
      const isQuiet = state().durability.lastSeq === durableSeq
      if (isQuiet) mailbox.post({ _tag: "LogQuiet" })
    }
  })
  yield* supervisor.fork("quietLog", run)
  return {
    onCommitted: (): void => {
      committed.openUnsafe()
    }
  }
})

/** Whether `test` holds for each committed entry after the commit index that was last written. */
const areAllUnwritten = (
  { commitIndex, durability, log }: NodeState,
  test: NonNullable<Application["isTimer"]>
): boolean => {
  // A snapshot may have removed some of these entries from the log.
  if (durability.writtenCommitIndex < log.base.index) return false
  for (let index = commitIndex; index > durability.writtenCommitIndex; index = LogIndex.plus(index, -1))
    if (!test(RaftLog.entryAt(log, index))) return false
  return true
}
