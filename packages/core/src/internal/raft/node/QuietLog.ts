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
import { isCommitIndexWritten } from "../consensus/StableStorage.ts"
import type { Node } from "./Node.ts"

/**
 * Forks the timer into the current Scope. The actor calls `onCommitted` whenever the commit index has
 * advanced. Once that index is written, the timer waits for the next such call, so an idle node neither
 * writes nor wakes up for it.
 */
export const start = Effect.fnUntraced(function* ({ config, mailbox, state, supervisor }: Node) {
  const committed = Latch.makeUnsafe(false)
  const run = Effect.gen(function* () {
    while (true) {
      if (isCommitIndexWritten(state())) {
        committed.closeUnsafe()
        yield* committed.await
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
