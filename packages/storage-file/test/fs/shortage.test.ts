/** A process that temporarily has no free file descriptor while its node needs a file. */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { setImmediate } from "node:timers/promises"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import { backoffMillis, maxRetries } from "../../src/internal/fs/FileCalls.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { prefixOf, segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"

const { openSync } = Fs
const use = (open: typeof openSync) => {
  Object.assign(Fs, { openSync: open })
  syncBuiltinESMExports()
}

/** No file can be opened until the scope closes. */
const shortage = (code: string) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      use(() => {
        throw Object.assign(new Error(`${code}: injected, open`), { code })
      })
    ),
    () => Effect.sync(() => use(openSync))
  )

/** Each takes a segment of its own. */
const batches = [1, 2, 3].map((index) => append(block(index, 1, 1, 14_000)))

it.effect.skipIf(process.platform === "win32")(
  "the fsync of a directory waits for a descriptor, but is not repeated if it fails",
  () =>
    Effect.gen(function* () {
      const path = yield* temporaryDirectory
      const directory = yield* LogFileSystem.use((files) => files.openDirectory(path))
      const failure = (code: string, syscall: string) =>
        Object.assign(new Error(`${code}: injected`), { code, syscall })
      const handle = yield* Effect.promise(() => Fs.promises.open(path))
      handle.sync = () => Promise.reject(failure("ENOMEM", "fsync"))
      yield* Effect.acquireRelease(
        Effect.sync(() =>
          vi
            .spyOn(Fs.promises, "open")
            .mockRejectedValueOnce(failure("EMFILE", "open"))
            .mockResolvedValueOnce(handle)
        ),
        (spy) => Effect.sync(() => spy.mockRestore())
      )
      assert.include((yield* TestClock.withLive(Effect.flip(directory.sync))).message, "ENOMEM")
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
)

const withNodeStore = <A, E>(directory: string, test: Parameters<typeof withStore<A, E>>[1]) =>
  withStore(NodeLogFileSystem.layer, test, { directory, segmentBytes })

describe("a node that needs a new segment while the process has too many open files", () => {
  it.effect.each(["EMFILE", "ENFILE", "ENOMEM"])("waits until it can open one: %s", (code) =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* withNodeStore(directory, (store) =>
        Effect.gen(function* () {
          const writing = yield* Effect.scoped(
            Effect.gen(function* () {
              yield* shortage(code)
              const writing = yield* Effect.forkChild(
                Effect.forEach(batches, (batch) => store.write(batch), { discard: true }),
                { startImmediately: true }
              )
              yield* TestClock.adjust(10 * backoffMillis)
              assert.isUndefined(writing.pollUnsafe())
              return writing
            })
          )
          yield* TestClock.adjust(backoffMillis)
          yield* Fiber.join(writing)
        })
      )
      const found = yield* withNodeStore(directory, (store) => Effect.sync(() => prefixOf(batches, store)))
      assert.strictEqual(found, batches.length)
    })
  )

  it.effect("fails after its last retry, and names the missing resource", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* withNodeStore(directory, (store) =>
        Effect.gen(function* () {
          yield* shortage("EMFILE")
          const writing = yield* Effect.forkChild(
            Effect.flip(Effect.forEach(batches, (batch) => store.write(batch), { discard: true })),
            { startImmediately: true }
          )
          while (writing.pollUnsafe() === undefined) {
            yield* TestClock.adjust(maxRetries * backoffMillis)
            // An fsync may be under way, which takes real time.
            yield* Effect.promise(() => setImmediate())
          }
          assert.match(
            (yield* Fiber.join(writing)).message,
            /this process has too many open files \(EMFILE\)/
          )
        }).pipe(Effect.scoped)
      )
    })
  )
})
