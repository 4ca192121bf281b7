/**
 * How much memory a store holds after it has read its log from real files.
 *
 * A start reads the last segment (a file of the log) into a buffer that can be as large as the file, even if
 * the segment is nearly empty. Entries are views, which keep their whole buffer alive. So the store must copy
 * the used part, and free the large buffer.
 */
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { countRecoveredBatches, temporaryDirectory, withStore } from "../support/Stores.ts"

/** Two small entries, which leave their segment nearly empty. */
const batches = [append(block(1, 1, 1, 100)), append(block(2, 1, 1, 100))]

describe("a reopened log whose last segment is nearly empty", () => {
  it.live("has its entries in a small buffer, without the unused rest of the segment", () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      const options = { directory: path, segmentBytes: 1024 * 1024 }
      yield* withStore(NodeLogFileSystem.layer, (store) => writeAll(store, batches), options)
      yield* withStore(
        NodeLogFileSystem.layer,
        (store) =>
          Effect.sync(() => {
            // `countRecoveredBatches` returns how many of the batches the store has recovered.
            assert.strictEqual(countRecoveredBatches(batches, store), batches.length)
            // The header and all records fit into 4 KiB.
            for (const { bytes } of store.recovered.blocks) assert.isBelow(bytes.buffer.byteLength, 4096)
          }),
        options
      )
    })
  )

  it.live("frees the buffer into which it read the segment, without waiting for garbage collection", () =>
    Effect.gen(function* () {
      // Large enough to stand out from the other buffers of the process.
      const segmentBytes = 32 * 1024 * 1024
      const options = { directory: yield* temporaryDirectory, segmentBytes }
      yield* withStore(NodeLogFileSystem.layer, (store) => writeAll(store, batches), options)
      const bytesBefore = process.memoryUsage().arrayBuffers
      yield* withStore(
        NodeLogFileSystem.layer,
        () =>
          Effect.sync(() => {
            const addedBytes = process.memoryUsage().arrayBuffers - bytesBefore
            assert.isBelow(addedBytes, segmentBytes / 2)
          }),
        options
      )
    })
  )
})
