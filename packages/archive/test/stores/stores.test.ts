/**
 * Tests the object stores in which an archive is kept. The in-memory store and the file store both run the
 * cases of `StoreContract`. Most other tests are about the file store, whose directory is typically on a
 * network _share_. It writes each object to a temporary file in the folder `.incomplete`, and then hard-links
 * that file to its name.
 *
 * The tests use real temporary directories. Where they need a fault, they replace one of Node's functions.
 */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { tmpdir } from "node:os"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { listAll } from "../support/Archiving.ts"
import * as StoreContract from "../support/StoreContract.ts"

/** Opens a file store on a new temporary directory, which is removed after the test. */
const openDirectory = Effect.gen(function* () {
  const directory = Fs.mkdtempSync(`${tmpdir()}/effect-raft-test-`)
  yield* Effect.addFinalizer(() => Effect.sync(() => Fs.rmSync(directory, { recursive: true })))
  return { directory, store: yield* ObjectStore.open(`file:${directory}`) }
})

/**
 * Makes a spy on `Fs.promises` take effect for modules that import `node:fs/promises`, until the test ends.
 */
const applyToImports = (spy: { mockRestore(): void }) => {
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

/** An error as Node's file system functions throw it. */
const systemError = (code: string, message: string) => Object.assign(new Error(message), { code })

/** Makes opening `deniedPath` fail for lack of permission. Other paths open as usual. */
const denyOpening = (deniedPath: string) => {
  const { open } = Fs.promises
  const denied = systemError("EACCES", "permission denied")
  const spy = vi.spyOn(Fs.promises, "open")
  spy.mockImplementation((path, ...rest) =>
    path === deniedPath ? Promise.reject(denied) : open(path, ...rest)
  )
  applyToImports(spy)
}

/** Makes the disk of `directory` report these sizes. Without `totalBytes`, it keeps its count of blocks. */
const fakeDiskSpace = (directory: string, space: { freeBytes: number; totalBytes?: number }) => {
  const real = Fs.statfsSync(directory)
  // As on virtiofs, `bsize` is 256 times the size of a block.
  const fake = { frsize: 1, bsize: 256, bavail: space.freeBytes, blocks: space.totalBytes ?? real.blocks }
  const stats = Object.assign(real, fake)
  applyToImports(vi.spyOn(Fs.promises, "statfs").mockResolvedValue(stats))
  return {
    freeUp: (bytes: number) => {
      stats.bavail += bytes
    }
  }
}

describe("the contract of an object store", () => {
  for (const [title, check] of StoreContract.cases) {
    it.effect(`memory: ${title}`, () => Effect.flatMap(ObjectStore.makeMemory, check))
    it.effect(`file: ${title}`, () => Effect.flatMap(openDirectory, ({ store }) => check(store)))
  }
})

describe("the files of a file store", () => {
  it.effect.skipIf(process.platform === "win32")(
    "only its owner may read or write the file of an object",
    () =>
      Effect.gen(function* () {
        const { directory, store } = yield* openDirectory
        yield* store.put("a", Stream.empty)
        expect(Fs.statSync(`${directory}/a`).mode & 0o777).toBe(0o600)
      })
  )

  // This runs in real time, because the store compares the ages of files with the clock.
  it.live("a failed put removes its own temporary file and those of crashed writers, but no other file", () =>
    Effect.gen(function* () {
      const { directory, store } = yield* openDirectory
      // The first put creates `.incomplete`.
      yield* store.put("a", Stream.empty)
      // Temporary files have UUIDs as names, so "notes" is somebody else's. It is as old as the crashed
      // writer's.
      const crashed = crypto.randomUUID()
      const running = crypto.randomUUID()
      for (const name of [crashed, running, "notes"]) Fs.writeFileSync(`${directory}/.incomplete/${name}`, "")
      for (const name of [crashed, "notes"]) Fs.utimesSync(`${directory}/.incomplete/${name}`, 0, 0)

      yield* Effect.flip(store.put("b", Stream.fail("broken")))
      expect(Fs.readdirSync(`${directory}/.incomplete`).sort()).toEqual([running, "notes"])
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
})

describe("the durability of a file store", () => {
  it.effect(
    "a file is durable before it gets its name, and its whole path before it is reported as stored",
    () =>
      Effect.gen(function* () {
        const { directory } = yield* openDirectory
        // The store's directory exists but is not durable, as if its creator had crashed before the fsync.
        Fs.mkdirSync(`${directory}/archive`)
        // `Fsyncs` records, before each fsync, what a power failure could undo.
        const disk = yield* Fsyncs.watch(directory)
        const store = yield* ObjectStore.open(`file:${directory}/archive`)
        yield* store.put("a/b/c", Stream.make(new Uint8Array(10)))
        const everUnsyncedFiles = disk.takeHistory().flatMap(({ written }) => written)
        expect(everUnsyncedFiles).not.toContain("archive/a/b/c")
        expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
      })
  )

  it.effect("a put fails if the fsync of its file or of a directory fails", () =>
    Effect.gen(function* () {
      const { directory, store } = yield* openDirectory
      const disk = yield* Fsyncs.watch(directory)
      // The first put creates the store's directories, so the failing fsyncs are those that publish an
      // object.
      yield* store.put("a", Stream.empty)
      for (const kind of ["File", "Directory"] as const) {
        disk.failNext(kind)
        expect(yield* Effect.flip(store.put(kind, Stream.empty))).toMatchObject({ reason: "Unavailable" })
      }
    })
  )

  it.effect("a file is stored although the process may not read the archive's parent", () =>
    Effect.gen(function* () {
      const { directory, store } = yield* openDirectory
      // The store opens the parent of its directory to fsync it. Here that parent is `tmpdir()`.
      denyOpening(tmpdir())
      yield* store.put("a", Stream.empty)
      expect(Fs.readdirSync(directory)).toContain("a")
    })
  )
})

describe("a file store on a full, limited or failing file system", () => {
  it.effect(
    "a put that would use up the disk reserve fails and leaves no file, and succeeds once there is space",
    () =>
      Effect.gen(function* () {
        const { directory, store } = yield* openDirectory
        // The reserve is the space that stays free for a node's log. The 10 bytes need one more than there
        // is.
        const disk = fakeDiskSpace(directory, { freeBytes: diskReserveBytes + 9 })
        const put = store.put("a", Stream.make(new Uint8Array(10)))
        expect((yield* Effect.flip(put)).message).toContain("its disk is too full")
        expect(Fs.readdirSync(`${directory}/.incomplete`)).toEqual([])

        disk.freeUp(1)
        yield* put
      })
  )

  it.effect("a put succeeds on a share that reports neither a size nor free space", () =>
    Effect.gen(function* () {
      const { directory, store } = yield* openDirectory
      fakeDiskSpace(directory, { freeBytes: 0, totalBytes: 0 })
      yield* store.put("b", Stream.make(new Uint8Array(10)))
    })
  )

  it.effect("a put on a file system without hard links fails with that reason", () =>
    Effect.gen(function* () {
      const { store } = yield* openDirectory
      applyToImports(vi.spyOn(Fs.promises, "link").mockRejectedValue(systemError("EPERM", "link")))
      const { message, reason } = yield* Effect.flip(store.put("a", Stream.make(new Uint8Array(10))))
      expect(reason).toBe("Misconfigured")
      expect(message).toContain("has no hard links")
    })
  )

  it.effect.each([
    // The mount point is "share".
    { path: "share/archive", leftBehind: "nothing" },
    { path: "share/archive", leftBehind: "an empty directory" },
    { path: "share", leftBehind: "an empty directory" }
  ])(
    "all calls to a store in $path fail while the share is unmounted and has left $leftBehind",
    ({ leftBehind, path }) =>
      Effect.gen(function* () {
        const { directory } = yield* openDirectory
        Fs.mkdirSync(`${directory}/${path}`, { recursive: true })
        const store = yield* ObjectStore.open(`file:${directory}/${path}`)
        yield* store.put("a", Stream.empty)

        // Unmount the share.
        Fs.renameSync(`${directory}/share`, `${directory}/unmounted`)
        if (leftBehind !== "nothing") Fs.mkdirSync(`${directory}/share`)
        const calls = [
          listAll(store),
          store.put("b", Stream.empty),
          store.delete("a"),
          Stream.runDrain(store.get("a"))
        ]
        for (const call of calls) expect(yield* Effect.flip(call)).toMatchObject({ reason: "Unavailable" })

        // Mount it again.
        if (leftBehind !== "nothing") Fs.rmdirSync(`${directory}/share`)
        Fs.renameSync(`${directory}/unmounted`, `${directory}/share`)
        expect(yield* listAll(store)).toHaveLength(1)
      })
  )

  it.effect(
    "a store that is opened below an empty mount point writes nothing until its share is mounted",
    () =>
      Effect.gen(function* () {
        const { directory } = yield* openDirectory
        const store = yield* ObjectStore.open(`file:${directory}/shop`)
        for (const call of [listAll(store), store.put("a", Stream.empty), Stream.runDrain(store.get("a"))])
          expect(yield* Effect.flip(call)).toMatchObject({
            reason: "Unavailable",
            message: expect.stringContaining("Mount its share, or create the directory") as string
          })
        expect(Fs.readdirSync(directory)).toEqual([])

        // The share is mounted, or the operator creates the directory.
        Fs.mkdirSync(`${directory}/shop`)
        yield* store.put("a", Stream.empty)
        expect(yield* listAll(store)).toHaveLength(1)
      })
  )

  it.effect("a store in a project's folder creates its own directory", () =>
    Effect.gen(function* () {
      const { directory } = yield* openDirectory
      Fs.writeFileSync(`${directory}/package.json`, "{}")
      const store = yield* ObjectStore.open(`file:${directory}/archive`)
      expect(yield* listAll(store)).toEqual([])
      yield* store.put("a", Stream.empty)
      expect(yield* listAll(store)).toHaveLength(1)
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
        // Node has four I/O threads. If each of these calls blocked one, the `stat` would soon hang.
        for (let call = 0; call < 8; call++) {
          const fiber = yield* Effect.forkChild(Effect.flip(Stream.runDrain(store.get("pipe"))), {
            startImmediately: true
          })
          yield* Effect.promise(() => Fs.promises.stat(directory))
          yield* TestClock.adjust("1 minute")
          expect((yield* Fiber.join(fiber)).message).toContain("did not answer")
        }

        // A writer releases the blocked call, and the store works again.
        const writer = Fs.openSync(`${directory}/pipe`, "r+")
        expect(yield* listAll(store)).toHaveLength(1)
        Fs.closeSync(writer)
      })
  )
})

describe("opening a store", () => {
  it.effect(
    "a store without its parent directory or a valid region can be opened, but listing it fails",
    () =>
      Effect.gen(function* () {
        const { directory } = yield* openDirectory
        const withoutParent = yield* ObjectStore.open(`file:${directory}/share/archive`)
        expect((yield* Effect.flip(listAll(withoutParent))).message).toContain("Mount its share")

        const withoutRegion = yield* ObjectStore.open("s3://bucket?region=no region")
        expect((yield* Effect.flip(listAll(withoutRegion))).message).toContain("valid region")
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
  ])("the URL %s is refused with a message that reveals no secret from it", (url) =>
    Effect.map(Effect.flip(ObjectStore.open(url)), ({ message }) => {
      expect(message).toContain("Expected file:DIRECTORY")
      expect(message).not.toContain("secret")
    })
  )
})
