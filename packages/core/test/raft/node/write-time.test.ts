/**
 * Tests how the log writer measures a write during which the process was blocked. If the write's own fsync
 * blocked it, that time is the disk's. Otherwise it was a _pause_ of the process, such as a garbage
 * collection, and must not make the disk look slow.
 *
 * The `LogWriter` and the `PauseDetector` are real. The clock, the store and the rest of the node are fakes.
 */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { Persist } from "../../../src/internal/raft/consensus/Action.ts"
import type { Event } from "../../../src/internal/raft/consensus/Event.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { PauseDetector } from "../../../src/internal/raft/model/PauseDetector.ts"
import * as LogWriter from "../../../src/internal/raft/node/LogWriter.ts"
import { OnBlockingFsync } from "../../../src/internal/raft/ports/BlockingFsync.ts"

const blockedMillis = 600

it.effect.each([
  { cause: "its fsync", isBlockedByFsync: true, writeMillis: 600, pausedMillis: 0 },
  // The detector notices a pause only from when its next tick is due, which is after 100 ms.
  { cause: "something else", isBlockedByFsync: false, writeMillis: 100, pausedMillis: 500 }
])(
  "a write during which $cause blocks the process for 600 ms is measured as $writeMillis ms",
  ({ isBlockedByFsync, pausedMillis, writeMillis }) =>
    Effect.gen(function* () {
      let clockMillis = 0
      const nowMillis = () => clockMillis
      const pauses = new PauseDetector({ electionTimeoutMillis: 500 }, nowMillis)
      yield* Effect.forkScoped(pauses.run, { startImmediately: true })

      // One write is waiting. The store blocks the process by moving the clock while no timer can fire.
      const writes = yield* Queue.unbounded<Persist>()
      yield* Queue.offer(writes, { _tag: "Persist", writeSeq: 1, blocks: [], lastIndex: LogIndex.zero })
      const write = Effect.fnUntraced(function* () {
        clockMillis += blockedMillis
        if (!isBlockedByFsync) return
        const reportBlockingFsync = yield* OnBlockingFsync
        reportBlockingFsync(blockedMillis)
      })

      // After the write, the log writer posts an event with its measurement to the mailbox.
      const posted = yield* Deferred.make<Event>()
      const mailbox = {
        post: (event: Event) => {
          Deferred.doneUnsafe(posted, Effect.succeed(event))
        }
      }
      const health = { onWritten: () => undefined }
      yield* Effect.forkScoped(
        LogWriter.run({ health, mailbox, nowMillis, pauses, store: { write }, writes })
      )

      assert.deepInclude(yield* Deferred.await(posted), { writeMillis })
      assert.strictEqual(pauses.ownTotalAt(clockMillis), pausedMillis)
    })
)
