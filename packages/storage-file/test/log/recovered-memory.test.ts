/** The memory that is in use after a log was read. */
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { prefixOf, temporaryDirectory, withStore } from "../support/Stores.ts"

const batches = [append(block(1, 1, 1, 100)), append(block(2, 1, 1, 100))]

describe("a log that was read from the disk", () => {
  it.live("keeps its entries in memory, but not the unused rest of the last segment", () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      const options = { directory: path, segmentBytes: 1024 * 1024 }
      yield* withStore(NodeLogFileSystem.layer, (store) => writeAll(store, batches), options)
      yield* withStore(
        NodeLogFileSystem.layer,
        (store) =>
          Effect.sync(() => {
            assert.strictEqual(prefixOf(batches, store), batches.length)
            for (const { bytes } of store.recovered.blocks) assert.isBelow(bytes.buffer.byteLength, 4096)
          }),
        options
      )
    })
  )

  it.live("immediately frees the memory into which the last segment was read", () =>
    Effect.gen(function* () {
      const segmentBytes = 32 * 1024 * 1024
      const options = { directory: yield* temporaryDirectory, segmentBytes }
      yield* withStore(NodeLogFileSystem.layer, (store) => writeAll(store, batches), options)
      const bytesBefore = process.memoryUsage().arrayBuffers
      yield* withStore(
        NodeLogFileSystem.layer,
        () =>
          Effect.sync(() =>
            assert.isBelow(process.memoryUsage().arrayBuffers - bytesBefore, segmentBytes / 2)
          ),
        options
      )
    })
  )
})
