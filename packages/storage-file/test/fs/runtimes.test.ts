/** Differences of Bun and Deno, simulated in Node. The store must work there, too. */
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

/** Other functions of `node:fs`, until the scope closes. */
const replaceFs = (functions: Partial<typeof original>) => {
  const assign = (values: Partial<typeof original>) => {
    Object.assign(Fs, values)
    syncBuiltinESMExports()
  }
  return Effect.acquireRelease(
    Effect.sync(() => assign(functions)),
    () => Effect.sync(() => assign(original))
  )
}

const writeOnce = (directory: string) =>
  withStore(NodeLogFileSystem.layer, (store) => store.write(vote(1, "n1")), { directory, segmentBytes })

describe("a store", () => {
  it.live("works if a rename calls back without an argument, as in Deno", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const quiet = (from: Fs.PathLike, to: Fs.PathLike, done: () => void) =>
        rename(from, to, (error) => {
          assert.isNull(error)
          done()
        })
      yield* replaceFs({ rename: quiet as typeof rename })
      yield* writeOnce(directory)
    })
  )

  it.live("that is in use is reported as locked if SQLite's errors have no code, as in Deno", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.acquireRelease(
        Effect.sync(() =>
          vi.spyOn(DatabaseSync.prototype, "exec").mockImplementation(() => {
            throw new Error("database is locked")
          })
        ),
        (spy) => Effect.sync(() => spy.mockRestore())
      )
      const { reason } = yield* Effect.flip(writeOnce(directory))
      assert.strictEqual(reason._tag, "StoreLocked")
    })
  )

  it.live("that cannot fsync under Node's permission model names the option to remove", () =>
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
})

it.live("a slow fsync on the event loop is reported to the node", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const reported: Array<number> = []
    let blocked = 0
    // Only a blocking fsync takes time, 10 ms. On the real clock of a slow host, a write could be reported
    // too, and no fsync might be quick enough for the next one to run on the event loop.
    const startMillis = Math.ceil(performance.now())
    const clock = vi.spyOn(performance, "now").mockImplementation(() => startMillis + 10 * blocked)
    yield* Effect.addFinalizer(() => Effect.sync(() => clock.mockRestore()))
    yield* replaceFs({
      fdatasyncSync: () => {
        blocked += 1
      },
      fdatasync: ((_: number, done: Fs.NoParamCallback) => done(null)) as typeof fdatasync
    })
    // After a slow fsync of an earlier test, it takes many quick ones until the event loop is used again.
    yield* withStore(
      NodeLogFileSystem.layer,
      (store) => Effect.repeat(store.write(vote(1, "n1")), { until: () => blocked > 0 }),
      { directory, segmentBytes }
    ).pipe(Effect.provideService(OnBlockingFsync, (millis) => void reported.push(millis)))
    assert.lengthOf(reported, blocked)
  })
)

it.live("a write that blocks, as on a frozen volume, is reported to the node", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const reported: Array<number> = []
    let frozenMillis = 0
    const now = performance.now.bind(performance)
    const clock = vi.spyOn(performance, "now").mockImplementation(() => now() + frozenMillis)
    yield* Effect.addFinalizer(() => Effect.sync(() => clock.mockRestore()))
    yield* replaceFs({ writevSync: (...written) => ((frozenMillis += 60_000), writevSync(...written)) })
    yield* Effect.provideService(
      writeOnce(directory),
      OnBlockingFsync,
      (millis) => void reported.push(millis)
    )
    assert.isAtLeast(Math.max(...reported), 60_000)
  })
)

it.live("a store whose lock file belongs to another user says how to change that", () =>
  Effect.gen(function* () {
    yield* replaceFs({
      utimesSync: () => {
        throw Object.assign(new Error("operation not permitted"), { code: "EPERM" })
      }
    })
    const { message } = yield* Effect.flip(writeOnce(yield* temporaryDirectory))
    assert.match(message, /belongs to another user.*chown/)
  })
)
