/**
 * Tests the lock of a data directory in two cases where the system's file lock alone would allow two writers.
 *
 * The files are real, and so is the second process. `startWriter(directory, count)` starts it, and waits
 * until it has appended `count` entries of term 1 to the store. It goes on appending until it is killed.
 */
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"
import { startWriter } from "../support/WriterProcess.ts"

it.live(
  "a process that has lost its lock by reading the lock file cannot write once another has taken it",
  () =>
    Effect.gen(function* () {
      const directory = join(yield* temporaryDirectory, "n1")
      const options = { directory, segmentBytes }
      const { acknowledgedEntries, failure } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) =>
          Effect.gen(function* () {
            yield* store.write(vote(1, "n1"))
            // POSIX releases a lock when its process closes any descriptor of the file, as this read does.
            readFileSync(join(directory, "store.lock"))
            const writer = yield* startWriter(directory, 10)
            const failure = yield* Effect.flip(store.write(vote(7, "n1")))
            return { failure, acknowledgedEntries: yield* writer.kill }
          }),
        options
      )
      assert.match(failure.message, /another process has taken store\.lock; run only one node/)

      // The store lacks the refused vote of term 7, and has all that the second process has acknowledged.
      const { blocks, hardState } = yield* withStore(
        NodeLogFileSystem.layer,
        (store) => Effect.succeed(store.recovered),
        options
      )
      assert.strictEqual(hardState.currentTerm, 1)
      assert.isAtLeast(blocks.length, acknowledgedEntries)
    })
)

// On a file that it can only read, SQLite takes a shared lock, which other processes could get too.
it.live("a process that may only read the lock file is refused", () =>
  Effect.gen(function* () {
    const root = yield* temporaryDirectory
    const directory = join(root, "n1")
    const lockFile = join(directory, "store.lock")
    mkdirSync(directory)
    writeFileSync(lockFile, "")
    chmodSync(lockFile, 0o444)

    // The superuser may write all files, so in that case the second process becomes the user `nobody`.
    const nobodyId = 65_534
    const userId = process.getuid?.() === 0 ? nobodyId : undefined
    if (userId !== undefined) {
      chmodSync(root, 0o755)
      chownSync(directory, userId, userId)
    }

    const { message } = yield* Effect.flip(startWriter(directory, 1, userId))
    assert.match(message, /lock failed on .*store\.lock: this user can read it but not write it/)
  })
)
