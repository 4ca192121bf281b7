/** The first start of a store reads only the beginning of the segment that it has just created. */
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { LogFileSystem, type ReadableFile } from "../../src/internal/fs/LogFileSystem.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { prefixOf, segmentBytes, withStore } from "../support/Stores.ts"

type Files = MemoryLogFileSystem.MemoryLogFileSystem

const batches = [append(block(1, 1, 1, 100)), append(block(2, 1, 1, 100))]

/** Files that count the bytes that are read of them. */
const counted = ({ files }: Files, onRead: (bytes: number) => void) => {
  const count = (read: ReturnType<ReadableFile["read"]>) =>
    Effect.tap(read, ({ byteLength }) => Effect.sync(() => onRead(byteLength)))
  return Layer.succeed(LogFileSystem, {
    ...files,
    openDirectory: (path) =>
      Effect.map(files.openDirectory(path), (opened) => ({
        ...opened,
        read: (name) => count(opened.read(name)),
        openToRead: (name) =>
          Effect.map(opened.openToRead(name), (file) => ({
            ...file,
            read: (position: number, bytes: number) => count(file.read(position, bytes))
          }))
      }))
  })
}

const foundIn = (files: Files) =>
  withStore(files.layer, (store) => Effect.sync(() => prefixOf(batches, store)))

describe("a new log", () => {
  it.effect("is not read to its end, and accepts writes", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      let readBytes = 0
      const layer = counted(files, (bytes) => {
        readBytes += bytes
      })
      yield* withStore(layer, (store) => {
        assert.isBelow(readBytes, segmentBytes / 8)
        assert.deepStrictEqual([store.recovered.blocks.length, store.recovered.notes], [0, []])
        return Effect.andThen(writeAll(store, batches), Effect.sync(files.kill))
      })
      assert.strictEqual(yield* foundIn(files), batches.length)
    })
  )

  it.effect("can be opened after its process was killed before the first write", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStore(files.layer, () => Effect.sync(files.kill))
      yield* withStore(files.layer, (store) => writeAll(store, batches))
      assert.strictEqual(yield* foundIn(files), batches.length)
    })
  )
})
