/** After an error of the disk the store accepts no more writes, and repeats no operation. */
import { join } from "node:path"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { directory, prefixOf, withStore } from "../support/Stores.ts"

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
        `write failed on ${join("/store", "00000001.wal")}: the disk is full (ENOSPC); free up space`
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

/** The files of `files`, but an fsync waits for `gate`. */
const withSlowFsync = (files: MemoryLogFileSystem.MemoryLogFileSystem, gate: Latch.Latch) =>
  Layer.effect(
    LogFileSystem,
    Effect.map(LogFileSystem, ({ openReadOnly, openDirectory }) =>
      LogFileSystem.of({
        openReadOnly,
        openDirectory: (path) =>
          Effect.map(openDirectory(path), (opened) => ({
            ...opened,
            open: (name) =>
              Effect.map(opened.open(name), (file) => ({
                ...file,
                sync: Effect.andThen(gate.await, file.sync)
              }))
          }))
      })
    )
  ).pipe(Layer.provide(files.layer))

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
