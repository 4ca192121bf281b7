/** The log writer tells the disk's time from the pauses of the process. */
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

it.effect.each([
  { cause: "its fsync", writeMillis: 600, pausedMillis: 0 },
  { cause: "something else", writeMillis: 100, pausedMillis: 500 }
])("a write during which $cause blocks the process for 600 ms took $writeMillis ms", (expected) =>
  Effect.gen(function* () {
    let millis = 0
    const nowMillis = () => millis
    const pauses = new PauseDetector({ electionTimeoutMillis: 500 }, nowMillis)
    yield* Effect.forkScoped(pauses.run, { startImmediately: true })
    const writes = yield* Queue.unbounded<Persist>()
    yield* Queue.offer(writes, { _tag: "Persist", writeSeq: 1, blocks: [], lastIndex: LogIndex.zero })
    const write = Effect.fnUntraced(function* () {
      millis += 600
      if (expected.cause === "its fsync") (yield* OnBlockingFsync)(600)
    })
    const posted = yield* Deferred.make<Event>()
    const mailbox = { post: (event: Event) => void Deferred.doneUnsafe(posted, Effect.succeed(event)) }
    const health = { onWritten: () => undefined }
    yield* Effect.forkScoped(LogWriter.run({ health, mailbox, nowMillis, pauses, store: { write }, writes }))
    assert.deepInclude(yield* Deferred.await(posted), { writeMillis: expected.writeMillis })
    assert.strictEqual(pauses.ownTotalAt(millis), expected.pausedMillis)
  })
)
