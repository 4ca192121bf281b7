/**
 * A real process that writes to real files is killed: what it acknowledged is there, and the lock is free.
 */
import { join } from "node:path"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"
import { startWriter } from "../support/WriterProcess.ts"

it.live("a killed process loses nothing that it acknowledged, and leaves no lock behind", () =>
  Effect.gen(function* () {
    const directory = join(yield* temporaryDirectory, "n1")
    const options = { directory, segmentBytes }
    for (const atLeast of [50, 120, 200]) {
      const writer = yield* startWriter(directory, atLeast)
      const refused = yield* Effect.flip(withStore(NodeLogFileSystem.layer, () => Effect.void, options))
      assert.strictEqual(refused.reason._tag, "StoreLocked")
      const acknowledged = yield* writer.kill
      const { entries } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) => Effect.sync(() => StorageModel.ofRecovered(store.recovered)),
        options
      )
      assert.isAtLeast(acknowledged, atLeast)
      assert.isAtLeast(entries.length, acknowledged)
      assert.isAtMost(entries.length, acknowledged + 64, "more than one pipe of numbers is unread")
      entries.forEach(({ index }, position) => assert.strictEqual(index, position + 1))
    }
  })
)
