/** Two real processes and one directory with a broken lock: only one of them writes. */
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"
import { startWriter } from "../support/WriterProcess.ts"

it.live(
  "a program that has read its own lock file, and so lost the lock, writes nothing after a second process started",
  () =>
    Effect.gen(function* () {
      const directory = join(yield* temporaryDirectory, "n1")
      const options = { directory, segmentBytes }
      const { acknowledged, failure } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) =>
          Effect.gen(function* () {
            yield* store.write(vote(1, "n1"))
            readFileSync(join(directory, "store.lock"))
            const writer = yield* startWriter(directory, 10)
            const failure = yield* Effect.flip(store.write(vote(7, "n1")))
            return { failure, acknowledged: yield* writer.kill }
          }),
        options
      )
      assert.match(failure.message, /another process has taken store\.lock; run only one node/)
      const { blocks, hardState } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) => Effect.succeed(store.recovered),
        options
      )
      assert.strictEqual(hardState.currentTerm, 1)
      assert.isAtLeast(blocks.length, acknowledged)
    })
)

it.live("a process that may only read the lock file is refused", () =>
  Effect.gen(function* () {
    const root = yield* temporaryDirectory
    const directory = join(root, "n1")
    const lockFile = join(directory, "store.lock")
    mkdirSync(directory)
    writeFileSync(lockFile, "")
    chmodSync(lockFile, 0o444)
    // The superuser may write all files, so the process becomes another user.
    const userId = process.getuid?.() === 0 ? 65_534 : undefined
    if (userId !== undefined) {
      chmodSync(root, 0o755)
      chownSync(directory, userId, userId)
    }
    const { message } = yield* Effect.flip(startWriter(directory, 1, userId))
    assert.match(message, /lock failed on .*store\.lock: this user can read it but not write it/)
  })
)
