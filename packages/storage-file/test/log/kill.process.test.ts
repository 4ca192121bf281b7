/**
 * Kills a real process with SIGKILL while it appends to a store on real files, and then opens that store. The
 * process _acknowledges_ each entry by printing its index once the write has returned (`writer-child.ts`).
 */
import { join } from "node:path"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"
import { startWriter } from "../support/WriterProcess.ts"

/**
 * How many more entries the store may have than the test has seen acknowledged. The process can be killed
 * between a write and its output, and the last of its output may not have been read from the pipe.
 */
const maxUnseenEntries = 64

it.live("a killed process loses nothing that it acknowledged, and leaves no lock behind", () =>
  Effect.gen(function* () {
    const directory = join(yield* temporaryDirectory, "n1")
    const options = { directory, segmentBytes }
    // Each round continues the log of the one before, up to at least this index.
    for (const minIndex of [50, 120, 200]) {
      // While the writer runs, it holds the lock.
      const writer = yield* startWriter(directory, minIndex)
      const refused = yield* Effect.flip(withStore(NodeLogFileSystem.layer, () => Effect.void, options))
      assert.strictEqual(refused.reason._tag, "StoreLocked")

      // After the kill, the store opens, and has all acknowledged entries without a gap.
      const lastAcknowledged = yield* writer.kill
      const { entries } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) => Effect.sync(() => StorageModel.ofRecovered(store.recovered)),
        options
      )
      assert.isAtLeast(lastAcknowledged, minIndex)
      assert.isAtLeast(entries.length, lastAcknowledged)
      assert.isAtMost(
        entries.length,
        lastAcknowledged + maxUnseenEntries,
        "too many entries were not seen acknowledged"
      )
      entries.forEach(({ index }, at) => assert.strictEqual(index, at + 1))
    }
  })
)
