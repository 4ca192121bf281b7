/**
 * What the store does in a _shortage_, when a file cannot be opened because the process or the host is out of
 * file descriptors or memory. It retries up to `maxRetries` times, with pauses of `backoffMillis`.
 *
 * The files are real. The tests inject the errors by replacing functions of `node:fs`.
 */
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
import { countRecoveredBatches, segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"

const { openSync } = Fs

const setOpenSync = (replacement: typeof openSync) => {
  Object.assign(Fs, { openSync: replacement })
  // Without this, modules that import the function by name would keep the old one.
  syncBuiltinESMExports()
}

/** Makes every `openSync` fail with this error code, until the scope closes. */
const startShortage = (code: string) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      setOpenSync(() => {
        throw Object.assign(new Error(`${code}: injected, open`), { code })
      })
    ),
    () => Effect.sync(() => setOpenSync(openSync))
  )

/** Each batch nearly fills a segment (a file of the log) of 16 KiB, so the next batch needs a new file. */
const batches = [1, 2, 3].map((index) => append(block(index, 1, 1, 14_000)))

it.effect("syncing a directory retries an open that fails in a shortage, but not an fsync that does", () =>
  Effect.gen(function* () {
    const path = yield* temporaryDirectory
    const directory = yield* LogFileSystem.use((files) => files.openDirectory(path))
    const failure = (code: string, syscall: string) =>
      Object.assign(new Error(`${code}: injected`), { code, syscall })

    // The first open fails. The second returns a handle whose fsync fails. A third would be real, and
    // succeed.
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

    const { message } = yield* TestClock.withLive(Effect.flip(directory.sync))
    assert.include(message, "ENOMEM")
  }).pipe(Effect.provide(NodeLogFileSystem.layer))
)

/** Opens a store on real files while `test` runs. */
const withNodeStore = <A, E>(directory: string, test: Parameters<typeof withStore<A, E>>[1]) =>
  withStore(NodeLogFileSystem.layer, test, { directory, segmentBytes })

describe("a write that needs a new segment during a shortage", () => {
  it.effect.each(["EMFILE", "ENFILE", "ENOMEM"])(
    "waits while opening a file fails with %s, and then succeeds",
    (code) =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        yield* withNodeStore(directory, (store) =>
          Effect.gen(function* () {
            // The shortage lasts as long as this scope, for ten retries.
            const writing = yield* Effect.scoped(
              Effect.gen(function* () {
                yield* startShortage(code)
                const fiber = yield* Effect.forkChild(
                  Effect.forEach(batches, (batch) => store.write(batch), { discard: true }),
                  { startImmediately: true }
                )
                yield* TestClock.adjust(10 * backoffMillis)
                assert.isUndefined(fiber.pollUnsafe())
                return fiber
              })
            )

            // The next retry succeeds.
            yield* TestClock.adjust(backoffMillis)
            yield* Fiber.join(writing)
          })
        )

        // `countRecoveredBatches` returns how many of the batches the reopened store has.
        const found = yield* withNodeStore(directory, (store) =>
          Effect.sync(() => countRecoveredBatches(batches, store))
        )
        assert.strictEqual(found, batches.length)
      })
  )

  it.effect("fails if the shortage outlasts the retries, and names the resource that is lacking", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* withNodeStore(directory, (store) =>
        Effect.gen(function* () {
          yield* startShortage("EMFILE")
          const writing = yield* Effect.forkChild(
            Effect.flip(Effect.forEach(batches, (batch) => store.write(batch), { discard: true })),
            { startImmediately: true }
          )
          while (writing.pollUnsafe() === undefined) {
            yield* TestClock.adjust(maxRetries * backoffMillis)
            // An fsync may be under way, which takes real time.
            yield* Effect.promise(() => setImmediate())
          }
          const { message } = yield* Fiber.join(writing)
          assert.match(message, /this process has too many open files \(EMFILE\)/)
        }).pipe(Effect.scoped)
      )
    })
  )
})
