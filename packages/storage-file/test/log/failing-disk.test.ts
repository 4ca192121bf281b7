/** After an error of the disk the store accepts no more writes, and repeats no operation. */
import { join } from "node:path"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, beginAfter, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { type LogFile, LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { directory, openStore, prefixOf, segmentBytes, withStore } from "../support/Stores.ts"

const batches = [vote(1, "n1"), append(block(1, 1)), append(block(2, 1))]

const failingWrite = (
  files: MemoryLogFileSystem.MemoryLogFileSystem,
  operation: number,
  code: "EIO" | "ENOSPC"
) =>
  withStore(files.layer, (store) =>
    Effect.gen(function* () {
      yield* store.write(batches[0]!)
      files.failAfter(operation, code)
      const failure = yield* Effect.flip(store.write(batches[1]!))
      const operations = files.operations()
      const later = yield* Effect.flip(store.write(batches[1]!))
      assert.strictEqual(later, failure)
      assert.strictEqual(files.operations(), operations, "the disk was used again")
      return failure
    })
  )

describe("a store on a failing disk", () => {
  it.effect("accepts no more writes after a failed one, and reports the reason", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const { message, reason } = yield* failingWrite(files, 0, "ENOSPC")
      assert.strictEqual(reason._tag, "IoFailed")
      assert.strictEqual(
        message,
        `write failed on ${join("/store", "00000001.wal")}: the disk is full (ENOSPC); free up space or inodes`
      )
      const prefix = yield* withStore(files.layer, (store) => Effect.sync(() => prefixOf(batches, store)))
      assert.strictEqual(prefix, 1)
    })
  )

  it.effect("accepts no more writes after a failed fsync, and does not repeat the fsync", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const { message } = yield* failingWrite(files, 1, "EIO")
      assert.strictEqual(
        message,
        `fsync failed on ${join("/store", "00000001.wal")}: the disk reports an error (EIO); check the disk`
      )
    })
  )

  it.effect("does not lose recovered data after a failed fsync", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* failingWrite(files, 1, "EIO")
      const recovered = yield* withStore(files.layer, (store) =>
        Effect.sync(() => {
          files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
          return prefixOf(batches, store)
        })
      )
      const afterPowerFailure = yield* withStore(files.layer, (store) =>
        Effect.sync(() => prefixOf(batches, store))
      )
      assert.strictEqual(recovered, 2)
      assert.strictEqual(afterPowerFailure, recovered)
    })
  )

  it.effect("accepts no more writes after a failure while a segment is created or begun", () =>
    Effect.gen(function* () {
      const first = vote(1, "n1", block(1, 1))
      const large = append(block(2, 1, 1, 20_000))
      for (let operation = 0; operation < 7; operation++) {
        const files = MemoryLogFileSystem.make()
        yield* withStore(files.layer, (store) =>
          Effect.gen(function* () {
            yield* store.write(first)
            files.failAfter(operation, "EIO")
            const failure = yield* Effect.flip(store.write(large))
            assert.strictEqual(yield* Effect.flip(store.write(large)), failure)
          })
        )
        const written = [first, large]
        const prefix = yield* withStore(files.layer, (store) => Effect.sync(() => prefixOf(written, store)))
        assert.strictEqual(prefix, operation === 6 ? 2 : 1, `operation ${operation}`)
      }
    })
  )
})

/** The files of `files`, but the fsyncs of those whose names end with `ending` wait for `gate`. */
const withSlowFsync = (
  { files }: MemoryLogFileSystem.MemoryLogFileSystem,
  gate: Latch.Latch,
  ending = ".wal"
) => {
  const slowDown = (name: string) => (file: LogFile) =>
    name.endsWith(ending) ? { ...file, sync: Effect.andThen(gate.await, file.sync) } : file
  return Layer.succeed(LogFileSystem, {
    ...files,
    openDirectory: (path) =>
      Effect.map(files.openDirectory(path), (opened) => ({
        ...opened,
        open: (name) => Effect.map(opened.open(name), slowDown(name)),
        create: (name, bytes) => Effect.map(opened.create(name, bytes), slowDown(name))
      }))
  })
}

describe("a store on a slow disk", () => {
  /** Each needs a segment of its own. */
  const large = [1, 2, 3].map((index) => append(block(index, 1, 1, 0.75 * segmentBytes)))

  it.effect("compacts its log while the next segment is still being created", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const written = [large[0]!, beginAfter(1, 1)]
      yield* withStore(withSlowFsync(files, Latch.makeUnsafe(false), "2.wal.new"), (store) =>
        writeAll(store, written)
      )
      assert.strictEqual(prefixOf(written, yield* openStore(files.layer)), 2)
    })
  )

  // A start repairs only the last missing seal, and compaction expects the segments to be closed in order.
  it.effect("does not begin a third segment until the first one is sealed", () =>
    Effect.gen(function* () {
      const gate = Latch.makeUnsafe(true)
      const store = yield* openStore(withSlowFsync(MemoryLogFileSystem.make(), gate, "1.wal"))
      yield* store.write(large[0]!)
      gate.closeUnsafe()
      yield* store.write(large[1]!)
      const writing = yield* Effect.forkChild(store.write(large[2]!), { startImmediately: true })
      yield* TestClock.adjust("1 second")
      assert.isUndefined(writing.pollUnsafe())
      yield* Effect.andThen(gate.open, Fiber.join(writing))
    })
  )
})

describe("an interrupted write", () => {
  it.effect("ends the store, and its batch is either complete or missing", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const gate = Latch.makeUnsafe(true)
      yield* withStore(withSlowFsync(files, gate), (store) =>
        Effect.gen(function* () {
          yield* store.write(batches[0]!)
          gate.closeUnsafe()
          const writing = yield* Effect.forkChild(store.write(batches[1]!), { startImmediately: true })
          yield* Fiber.interrupt(writing)
          gate.openUnsafe()
          const { reason } = yield* Effect.flip(store.write(batches[1]!))
          assert.strictEqual(reason._tag, "IoFailed")
        })
      )
      files.restart({ bytes: { firstBytes: 80 }, names: "Kept" })
      const prefix = yield* withStore(files.layer, (store) => Effect.sync(() => prefixOf(batches, store)))
      assert.strictEqual(prefix, 1)
      assert.deepStrictEqual(files.namesOf(directory), ["00000001.wal"])
    })
  )
})
