/**
 * How the disk blocks of a log file are allocated.
 *
 * A file is created with its full size, but without blocks, and an fsync is slower if it has to allocate
 * some. So a small write that reaches unallocated space is followed by zeros up to the end of its _chunk_, a
 * stretch of `chunkBytes`. That allocates the blocks for the next writes too.
 *
 * The first group tests `zerosAfter`, the pure function that chooses the zeros. The second uses real files.
 */
import { statSync } from "node:fs"
import { join } from "node:path"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { chunkBytes, zerosAfter } from "../../src/internal/fs/NodeLogFile.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { temporaryDirectory } from "../support/Stores.ts"

/** The size of the files in these tests. No write comes near their end. */
const sizeBytes = 8 * chunkBytes

describe("the zeros that follow a write", () => {
  /** How many zeros follow a write of `bytes` bytes that ends at the offset `end`. */
  const countZeros = (write: { allocatedBytes: number; end: number; bytes: number }) =>
    zerosAfter({ sizeBytes, allocatedBytes: write.allocatedBytes }, write.end, write.bytes).byteLength

  it("fill the rest of the chunk if the write ends in unallocated space", () => {
    assert.strictEqual(countZeros({ allocatedBytes: 0, end: 512, bytes: 512 }), chunkBytes - 512)
    // This write begins in the allocated first chunk, and ends in the second.
    assert.strictEqual(
      countZeros({ allocatedBytes: chunkBytes, end: chunkBytes + 100, bytes: 200 }),
      chunkBytes - 100
    )
    // This one ends exactly with its chunk, so there is nothing left to fill.
    assert.strictEqual(countZeros({ allocatedBytes: chunkBytes, end: 2 * chunkBytes, bytes: 512 }), 0)
  })

  it("are left out if the write ends in allocated space", () => {
    assert.strictEqual(countZeros({ allocatedBytes: chunkBytes, end: chunkBytes, bytes: 512 }), 0)
    assert.strictEqual(countZeros({ allocatedBytes: chunkBytes, end: 1000, bytes: 512 }), 0)
  })

  // With writes of this size, writing zeros first and data later would cost more than it saves.
  it("are left out if the write is as large as a chunk", () => {
    assert.strictEqual(countZeros({ allocatedBytes: 0, end: chunkBytes + 512, bytes: chunkBytes }), 0)
  })

  it("stop at the end of the file", () => {
    const file = { sizeBytes: chunkBytes + 1000, allocatedBytes: chunkBytes }
    const end = file.sizeBytes - 400
    assert.strictEqual(zerosAfter(file, end, 512).byteLength, 400)
  })

  it("are left out in a file that was created empty and grows with each write", () => {
    assert.strictEqual(zerosAfter({ sizeBytes: 0, allocatedBytes: 0 }, 512, 512).byteLength, 0)
  })
})

describe("a real log file", () => {
  /** `stat` counts blocks in units of this size. */
  const statBlockBytes = 512

  /** Opens a new directory. The two functions measure the file "log", which the test creates in it. */
  const openDirectory = Effect.fnUntraced(function* () {
    const path = yield* temporaryDirectory
    const files = yield* LogFileSystem
    const directory = yield* files.openDirectory(path)
    const stat = () => statSync(join(path, "log"))
    return { directory, fileBytes: () => stat().size, allocatedBytes: () => stat().blocks * statBlockBytes }
  })

  // The file systems of other platforms allocate blocks at other times.
  it.live.skipIf(process.platform !== "linux")(
    "has its full size from the start, and gets its blocks a chunk at a time as small writes reach them",
    () =>
      Effect.gen(function* () {
        const { allocatedBytes, directory, fileBytes } = yield* openDirectory()
        const file = yield* Effect.acquireRelease(
          directory.create("log", sizeBytes),
          (opened) => opened.close
        )
        yield* file.sync
        assert.strictEqual(fileBytes(), sizeBytes)
        assert.isBelow(allocatedBytes(), chunkBytes)

        // The first write allocates the first chunk.
        yield* file.write([new Uint8Array(512).fill(1)], 0)
        yield* file.sync
        const afterFirstWrite = allocatedBytes()
        assert.isAtLeast(afterFirstWrite, chunkBytes)
        assert.isBelow(afterFirstWrite, 2 * chunkBytes)

        // Another write to that chunk allocates nothing.
        yield* file.write([new Uint8Array(512).fill(2)], 512)
        yield* file.sync
        assert.strictEqual(allocatedBytes(), afterFirstWrite)

        // A write to the second chunk allocates that one.
        yield* file.write([new Uint8Array(512).fill(3)], chunkBytes)
        yield* file.sync
        assert.isAtLeast(allocatedBytes(), 2 * chunkBytes)
        assert.strictEqual(fileBytes(), sizeBytes)
      }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )

  // If the reopened file were taken for unallocated, zeros would follow the write and destroy the old data.
  it.live("keeps the data after a small write into its middle, when it has been reopened", () =>
    Effect.gen(function* () {
      const oldData = new Uint8Array(chunkBytes + 512).fill(7)
      const patch = new Uint8Array(512).fill(8)
      const patchOffset = 1024
      const { directory } = yield* openDirectory()
      const created = yield* directory.create("log", sizeBytes)
      yield* created.write([oldData], 0)
      yield* created.close

      const reopened = yield* Effect.acquireRelease(directory.open("log"), (opened) => opened.close)
      yield* reopened.write([patch], patchOffset)

      const expected = oldData.slice()
      expected.set(patch, patchOffset)
      const bytes = yield* reopened.read(0, oldData.byteLength)
      assert.isTrue(bytes.every((byte, offset) => byte === expected[offset]))
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )
})
