/**
 * Tests the removal of large files, on a real disk. Freeing all blocks of a large file at once would stall
 * the log's fsyncs, so `LargeFiles` removes the name, and then truncates the file step by step in the
 * background. That must not destroy data that somebody can still read.
 */
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { largeFileBytes } from "../../src/internal/fs/LargeFiles.ts"
import { type LogDirectory, LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"

/** Waits until the open file has less than half of its original size, and then closes the descriptor. */
const awaitShrunkAndClose = (descriptor: number) =>
  Effect.sync(() => Fs.fstatSync(descriptor).size).pipe(
    Effect.repeat({ until: (size) => size < largeFileBytes / 2, schedule: Schedule.spaced(10) }),
    Effect.map(() => Fs.closeSync(descriptor))
  )

/** Waits until the number of bytes that the truncations under way have yet to free fits, and returns it. */
const awaitFreeingBytes = (directory: LogDirectory, fits: (bytes: number) => boolean) =>
  Effect.map(directory.space, ({ freeingBytes }) => freeingBytes!).pipe(
    Effect.repeat({ until: fits, schedule: Schedule.spaced(1) })
  )

it.live("a removed large file shrinks, but not while it has a reader, and never if it has a hard link", () =>
  Effect.gen(function* () {
    const path = yield* Effect.acquireRelease(
      Effect.sync(() => Fs.mkdtempSync(join(tmpdir(), "large-"))),
      (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true }))
    )
    const directory = yield* LogFileSystem.use(({ openDirectory }) => openDirectory(path))

    // Create three large files: one with a reader, one with a hard link, and one with neither.
    const names = ["read", "linked", "unused"]
    for (const name of names) {
      const file = yield* directory.create(name, largeFileBytes)
      yield* file.close
    }
    Fs.linkSync(join(path, "linked"), join(path, "backup"))
    const reader = yield* directory.openToRead("read")
    // These descriptors let the test see the sizes after the removal. `LargeFiles` does not know of them, so
    // they don't count as readers.
    const readDescriptor = Fs.openSync(join(path, "read"), "r")
    const unusedDescriptor = Fs.openSync(join(path, "unused"), "r")

    // Remove all three. Only the unused file shrinks, so no more than one file's bytes are being freed.
    yield* Effect.forEach(names, directory.remove)
    assert.isAtMost(yield* awaitFreeingBytes(directory, (bytes) => bytes > 0), largeFileBytes)
    yield* awaitShrunkAndClose(unusedDescriptor)
    yield* awaitFreeingBytes(directory, (bytes) => bytes === 0)

    // The other two have lost their names, but still have their full size.
    assert.deepStrictEqual(yield* directory.list, ["backup"])
    assert.strictEqual(Fs.statSync(join(path, "backup")).size, largeFileBytes)
    assert.strictEqual(yield* reader.sizeBytes, largeFileBytes)

    // Once the reader has closed, its file shrinks too.
    yield* Effect.andThen(reader.close, awaitShrunkAndClose(readDescriptor))
  }).pipe(Effect.provide(NodeLogFileSystem.layer))
)
