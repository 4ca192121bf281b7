import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { tmpdir } from "node:os"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { listAll } from "../support/Archiving.ts"
import * as StoreContract from "../support/StoreContract.ts"

const openDirectory = Effect.gen(function* () {
  const directory = Fs.mkdtempSync(`${tmpdir()}/effect-raft-test-`)
  yield* Effect.addFinalizer(() => Effect.sync(() => Fs.rmSync(directory, { recursive: true })))
  return { directory, store: yield* ObjectStore.open(`file:${directory}`) }
})

for (const [title, check] of StoreContract.cases) {
  it.effect(`memory: ${title}`, () => Effect.flatMap(ObjectStore.makeMemory, check))
  it.effect(`file: ${title}`, () => Effect.flatMap(openDirectory, ({ store }) => check(store)))
}

it.live("files are private, and those of failed and crashed writers are removed", () =>
  Effect.gen(function* () {
    const { directory, store } = yield* openDirectory
    yield* store.put("a", Stream.empty)
    if (process.platform !== "win32") expect(Fs.statSync(`${directory}/a`).mode & 0o777).toBe(0o600)
    const [crashed, running] = [crypto.randomUUID(), crypto.randomUUID()]
    for (const name of [crashed, running, "notes"]) Fs.writeFileSync(`${directory}/.incomplete/${name}`, "")
    for (const name of [crashed, "notes"]) Fs.utimesSync(`${directory}/.incomplete/${name}`, 0, 0)
    yield* Effect.flip(store.put("b", Stream.fail("broken")))
    expect(Fs.readdirSync(`${directory}/.incomplete`).sort()).toEqual([running, "notes"])
  })
)

it.effect(
  "a file is durable before it gets its name, and its whole path before it is reported as stored",
  () =>
    Effect.gen(function* () {
      const { directory } = yield* openDirectory
      // As left by a writer that crashed before its fsync.
      Fs.mkdirSync(`${directory}/archive`)
      const disk = yield* Fsyncs.watch(directory)
      const store = yield* ObjectStore.open(`file:${directory}/archive`)
      yield* store.put("a/b/c", Stream.make(new Uint8Array(10)))
      expect(disk.takeHistory().flatMap(({ written }) => written)).not.toContain("archive/a/b/c")
      expect(disk.unsynced()).toEqual(Fsyncs.nothing)
      for (const kind of ["File", "Directory"] as const) {
        disk.failNext(kind)
        expect(yield* Effect.flip(store.put(kind, Stream.empty))).toMatchObject({ reason: "Unavailable" })
      }
    })
)

it.effect("a file is stored although the process may not read the archive's parent", () =>
  Effect.gen(function* () {
    const { directory, store } = yield* openDirectory
    const { open } = Fs.promises
    const denied = Object.assign(new Error("permission denied"), { code: "EACCES" })
    const spy = vi
      .spyOn(Fs.promises, "open")
      .mockImplementation((path, ...rest) =>
        path === tmpdir() ? Promise.reject(denied) : open(path, ...rest)
      )
    syncBuiltinESMExports()
    onTestFinished(() => {
      spy.mockRestore()
      syncBuiltinESMExports()
    })
    yield* store.put("a", Stream.empty)
    expect(Fs.readdirSync(directory)).toContain("a")
  })
)

it.effect("a file that would take the disk's reserve is removed, and is stored once there is space", () =>
  Effect.gen(function* () {
    const { directory, store } = yield* openDirectory
    const stats = Object.assign(Fs.statfsSync(directory), { bavail: diskReserveBytes + 9, bsize: 1 })
    const statfs = vi.spyOn(Fs.promises, "statfs").mockResolvedValue(stats)
    syncBuiltinESMExports()
    onTestFinished(() => {
      statfs.mockRestore()
      syncBuiltinESMExports()
    })
    const put = store.put("a", Stream.make(new Uint8Array(10)))
    expect((yield* Effect.flip(put)).message).toContain("its disk is too full")
    expect(Fs.readdirSync(`${directory}/.incomplete`)).toEqual([])
    stats.bavail += 1
    yield* put
    // A network share that reports no size is not taken for full.
    stats.bavail = stats.blocks = 0
    yield* store.put("b", Stream.make(new Uint8Array(10)))
  })
)

it.effect("a directory is removed with its last object", () =>
  Effect.gen(function* () {
    const { directory, store } = yield* openDirectory
    for (const key of ["a/b/c/1", "a/2"]) yield* store.put(key, Stream.empty)
    yield* store.delete("a/b/c/1")
    expect(Fs.readdirSync(`${directory}/a`)).toEqual(["2"])
  })
)

it.effect.each([
  ["share/archive", "nothing"],
  ["share/archive", "an empty directory"],
  ["share", "an empty directory"]
])("all calls to %s fail while %s is in the place of the share", ([path, left]) =>
  Effect.gen(function* () {
    const { directory } = yield* openDirectory
    Fs.mkdirSync(`${directory}/share`)
    const store = yield* ObjectStore.open(`file:${directory}/${path}`)
    yield* store.put("a", Stream.empty)
    Fs.renameSync(`${directory}/share`, `${directory}/unmounted`)
    if (left !== "nothing") Fs.mkdirSync(`${directory}/share`)
    const calls = [
      listAll(store),
      store.put("b", Stream.empty),
      store.delete("a"),
      Stream.runDrain(store.get("a"))
    ]
    for (const call of calls) expect(yield* Effect.flip(call)).toMatchObject({ reason: "Unavailable" })
    if (left !== "nothing") Fs.rmdirSync(`${directory}/share`)
    Fs.renameSync(`${directory}/unmounted`, `${directory}/share`)
    expect(yield* listAll(store)).toHaveLength(1)
  })
)

it.effect("a store without its parent directory or a valid region opens, but is not read as empty", () =>
  Effect.gen(function* () {
    const { directory } = yield* openDirectory
    for (const url of [`file:${directory}/share/archive`, "s3://bucket?region=no region"]) {
      const store = yield* ObjectStore.open(url)
      expect((yield* Effect.flip(listAll(store))).message).toMatch(/Mount its share|valid region/)
    }
  })
)

// Windows has no named pipes in directories.
it.effect.skipIf(process.platform === "win32")(
  "calls to a hanging file system time out, and leave I/O threads for the log",
  () =>
    Effect.gen(function* () {
      const { directory, store } = yield* openDirectory
      // Opening a named pipe blocks until it has a writer.
      execFileSync("mkfifo", [`${directory}/pipe`])
      for (let call = 0; call < 8; call++) {
        const fiber = yield* Effect.forkChild(Effect.flip(Stream.runDrain(store.get("pipe"))), {
          startImmediately: true
        })
        yield* Effect.promise(() => Fs.promises.stat(directory))
        yield* TestClock.adjust("1 minute")
        expect((yield* Fiber.join(fiber)).message).toContain("did not answer")
      }
      const writer = Fs.openSync(`${directory}/pipe`, "r+")
      expect(yield* listAll(store)).toHaveLength(1)
      Fs.closeSync(writer)
    })
)

it.effect.each([
  "secret",
  "file:",
  "file://secret/a%2Fb",
  "s3://id:secret@bucket",
  "s3://bucket?key=secret",
  "s3://bucket/../secret",
  "s3://bucket?endpoint=secret",
  "s3://bucket?endpoint=http://id:secret@host"
])("the URL %s is refused, and not quoted", (url) =>
  Effect.map(Effect.flip(ObjectStore.open(url)), ({ message }) => {
    expect(message).toContain("Expected file:DIRECTORY")
    expect(message).not.toContain("secret")
  })
)

it.effect("a directory on a file system without hard links is refused with that reason", () =>
  Effect.gen(function* () {
    const { store } = yield* openDirectory
    const link = vi
      .spyOn(Fs.promises, "link")
      .mockRejectedValue(Object.assign(new Error("link"), { code: "EPERM" }))
    syncBuiltinESMExports()
    onTestFinished(() => {
      link.mockRestore()
      syncBuiltinESMExports()
    })
    const { message, reason } = yield* Effect.flip(store.put("a", Stream.make(new Uint8Array(10))))
    expect([reason, message]).toEqual(["Misconfigured", expect.stringContaining("has no hard links")])
  })
)
