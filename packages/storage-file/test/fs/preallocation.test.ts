/** How disk blocks are allocated for a file of the log. */
import { statSync } from "node:fs"
import { join } from "node:path"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { chunkBytes, zerosAfter } from "../../src/internal/fs/NodeLogFile.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { temporaryDirectory } from "../support/Stores.ts"

const sizeBytes = 8 * chunkBytes

describe("zeros after a write", () => {
  const zeros = (allocatedBytes: number, end: number, bytes: number) =>
    zerosAfter({ sizeBytes, allocatedBytes }, end, bytes).byteLength

  it("fill the rest of its chunk if there are no blocks yet", () => {
    assert.strictEqual(zeros(0, 512, 512), chunkBytes - 512)
    assert.strictEqual(zeros(chunkBytes, chunkBytes + 100, 200), chunkBytes - 100)
    assert.strictEqual(zeros(chunkBytes, 2 * chunkBytes, 512), 0)
  })

  it("are not written if there are blocks already", () => {
    assert.strictEqual(zeros(chunkBytes, chunkBytes, 512), 0)
    assert.strictEqual(zeros(chunkBytes, 1000, 512), 0)
  })

  it("are not written after a write as large as a chunk, which would be written twice", () => {
    assert.strictEqual(zeros(0, chunkBytes + 512, chunkBytes), 0)
  })

  it("end with the file, and are not written to a file that grows", () => {
    const inLastChunk = { sizeBytes: chunkBytes + 1000, allocatedBytes: chunkBytes }
    assert.strictEqual(zerosAfter(inLastChunk, chunkBytes + 600, 512).byteLength, 400)
    assert.strictEqual(zerosAfter({ sizeBytes: 0, allocatedBytes: 0 }, 512, 512).byteLength, 0)
  })
})

describe("a file of the log on the disk", () => {
  const withFile = Effect.fnUntraced(function* () {
    const path = yield* temporaryDirectory
    const files = yield* LogFileSystem
    const directory = yield* files.openDirectory(path)
    const stat = () => statSync(join(path, "log"))
    return { directory, size: () => stat().size, blocksBytes: () => stat().blocks * 512 }
  })

  // The file systems of other platforms allocate blocks at other times.
  it.live.skipIf(process.platform !== "linux")(
    "has its final size from the beginning, and its blocks one chunk ahead of small writes",
    () =>
      Effect.gen(function* () {
        const { blocksBytes, directory, size } = yield* withFile()
        const file = yield* Effect.acquireRelease(
          directory.create("log", sizeBytes),
          (opened) => opened.close
        )
        yield* file.sync
        assert.strictEqual(size(), sizeBytes)
        assert.isBelow(blocksBytes(), chunkBytes)
        yield* file.write([new Uint8Array(512).fill(1)], 0)
        yield* file.sync
        const afterFirst = blocksBytes()
        assert.isAtLeast(afterFirst, chunkBytes)
        assert.isBelow(afterFirst, 2 * chunkBytes)
        yield* file.write([new Uint8Array(512).fill(2)], 512)
        yield* file.sync
        assert.strictEqual(blocksBytes(), afterFirst)
        yield* file.write([new Uint8Array(512).fill(3)], chunkBytes)
        yield* file.sync
        assert.isAtLeast(blocksBytes(), 2 * chunkBytes)
        assert.strictEqual(size(), sizeBytes)
      }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )

  it.live("does not overwrite its contents with zeros after it was opened again", () =>
    Effect.gen(function* () {
      const { directory } = yield* withFile()
      const made = yield* directory.create("log", sizeBytes)
      yield* made.write([new Uint8Array(chunkBytes + 512).fill(7)], 0)
      yield* made.close
      const file = yield* Effect.acquireRelease(directory.open("log"), (opened) => opened.close)
      yield* file.write([new Uint8Array(512).fill(8)], 1024)
      const bytes = yield* file.read(0, chunkBytes + 512)
      assert.isTrue(bytes.every((byte, at) => byte === (at >= 1024 && at < 1536 ? 8 : 7)))
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )
})
