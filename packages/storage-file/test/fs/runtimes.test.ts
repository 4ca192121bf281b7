/**
 * How the store copes with unusual environments: Deno, Node's permission model, a lock file of another user,
 * and a disk that blocks the event loop.
 *
 * All tests run in Node on real files. Each replaces a function of `node:fs` or `node:sqlite` to simulate its
 * environment.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { DatabaseSync } from "node:sqlite"
import { OnBlockingFsync } from "@effect-raft/core/unstable"
import { vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { segmentBytes, temporaryDirectory, withStore } from "../support/Stores.ts"

const { fdatasync, fdatasyncSync, rename, utimesSync, writevSync } = Fs
const original = { fdatasync, fdatasyncSync, rename, utimesSync, writevSync }

/** Replaces these functions of `node:fs` until the scope closes. */
const replaceFs = (functions: Partial<typeof original>) => {
  const assign = (values: Partial<typeof original>) => {
    Object.assign(Fs, values)
    // Without this, modules that import the functions by name would keep the old ones.
    syncBuiltinESMExports()
  }
  return Effect.acquireRelease(
    Effect.sync(() => assign(functions)),
    () => Effect.sync(() => assign(original))
  )
}

/** Makes `performance.now` return the result of `now` until the scope closes. */
const replaceClock = (now: () => number) =>
  Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(performance, "now").mockImplementation(now)),
    (spy) => Effect.sync(() => spy.mockRestore())
  )

/** Makes SQLite's `exec` throw this error until the scope closes. */
const failSqliteWith = (error: Error) =>
  Effect.acquireRelease(
    Effect.sync(() =>
      vi.spyOn(DatabaseSync.prototype, "exec").mockImplementation(() => {
        throw error
      })
    ),
    (spy) => Effect.sync(() => spy.mockRestore())
  )

/**
 * Simulates a disk on which an fsync on the event loop takes `fsyncMillis`, and returns a function that
 * counts those fsyncs. No other time passes. With the real clock of a slow host, a write could be reported
 * too, and no fsync might be quick enough for the next one to run on the event loop.
 */
const simulateSlowFsyncs = Effect.fnUntraced(function* (fsyncMillis: number) {
  let blockingFsyncs = 0
  const startMillis = Math.ceil(performance.now())
  yield* replaceClock(() => startMillis + fsyncMillis * blockingFsyncs)
  yield* replaceFs({
    fdatasyncSync: () => {
      blockingFsyncs += 1
    },
    fdatasync: ((_: number, done: Fs.NoParamCallback) => done(null)) as typeof fdatasync
  })
  return () => blockingFsyncs
})

/** Makes each write move the clock forward, as if it had taken `writeMillis`. */
const simulateSlowWrites = Effect.fnUntraced(function* (writeMillis: number) {
  let skippedMillis = 0
  const realNow = performance.now.bind(performance)
  yield* replaceClock(() => realNow() + skippedMillis)
  yield* replaceFs({
    writevSync: (...args) => {
      skippedMillis += writeMillis
      return writevSync(...args)
    }
  })
})

/** Opens a store in this directory, writes one batch, and closes the store. */
const writeOnce = (directory: string) =>
  withStore(NodeLogFileSystem.layer, (store) => store.write(vote(1, "n1")), { directory, segmentBytes })

describe("a store", () => {
  it.live("works if a successful rename calls back with no argument instead of null, as in Deno", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const renameAsInDeno = (from: Fs.PathLike, to: Fs.PathLike, done: () => void) =>
        rename(from, to, (error) => {
          assert.isNull(error)
          done()
        })
      yield* replaceFs({ rename: renameAsInDeno as typeof rename })
      yield* writeOnce(directory)
    })
  )

  it.live("is reported as locked if SQLite's error says so only in its message, as in Deno", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      // The store locks its directory through a SQLite database. In Node, this error would have an `errcode`.
      yield* failSqliteWith(new Error("database is locked"))
      const { reason } = yield* Effect.flip(writeOnce(directory))
      assert.strictEqual(reason._tag, "StoreLocked")
    })
  )

  it.live("names the option to remove if Node's permission model forbids fsync", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const denied = Object.assign(new Error("fsync API is disabled when Permission Model is enabled."), {
        code: "ERR_ACCESS_DENIED"
      })
      const deny = () => {
        throw denied
      }
      const denyInPool = (_: number, done: Fs.NoParamCallback) => done(denied)
      yield* replaceFs({ fdatasyncSync: deny, fdatasync: denyInPool as typeof fdatasync })
      const { message } = yield* Effect.flip(writeOnce(`${directory}/n1`))
      assert.match(message, /n1.*: Node's permission model forbids it.*start it without --permission/)
    })
  )

  it.live("suggests chown if its lock file belongs to another user", () =>
    Effect.gen(function* () {
      // The store sets the lock file's modification time, which only the file's owner may do.
      yield* replaceFs({
        utimesSync: () => {
          throw Object.assign(new Error("operation not permitted"), { code: "EPERM" })
        }
      })
      const { message } = yield* Effect.flip(writeOnce(yield* temporaryDirectory))
      assert.match(message, /belongs to another user.*chown/)
    })
  )
})

// The store calls `OnBlockingFsync` with the duration, so that the node knows that the disk caused its pause.
describe("a disk that blocks the event loop", () => {
  it.live("is reported to the node for each slow fsync", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const reportedMillis: Array<number> = []
      /** Well above `FsyncPolicy.slowMillis`. */
      const fsyncMillis = 10
      const countBlockingFsyncs = yield* simulateSlowFsyncs(fsyncMillis)

      // Write until an fsync has run on the event loop. After a slow fsync in an earlier test, the process
      // uses the thread pool until many fsyncs in a row have been quick.
      yield* withStore(
        NodeLogFileSystem.layer,
        (store) => Effect.repeat(store.write(vote(1, "n1")), { until: () => countBlockingFsyncs() > 0 }),
        { directory, segmentBytes }
      ).pipe(
        Effect.provideService(OnBlockingFsync, (millis) => {
          reportedMillis.push(millis)
        })
      )
      assert.lengthOf(reportedMillis, countBlockingFsyncs())
    })
  )

  it.live("is reported to the node if a write hangs, as on a frozen volume", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const reportedMillis: Array<number> = []
      const writeMillis = 60_000
      yield* simulateSlowWrites(writeMillis)

      yield* Effect.provideService(writeOnce(directory), OnBlockingFsync, (millis) => {
        reportedMillis.push(millis)
      })
      assert.isAtLeast(Math.max(...reportedMillis), writeMillis)
    })
  )
})
