/**
 * Tests `NodeLogFileSystem`, the store's file operations on real files. Most other tests use files in memory.
 *
 * To provoke rare results of system calls, some tests mock functions of `node:fs`. `syncBuiltinESMExports`
 * then makes the mocks visible to the code under test, which uses that module's named exports.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { afterEach, expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { temporaryDirectory } from "../support/Stores.ts"

afterEach(() => {
  vi.restoreAllMocks()
  syncBuiltinESMExports()
})

/** Opens a new directory. `create` makes an empty file in it, which stays open until the test ends. */
const setUp = Effect.gen(function* () {
  const files = yield* LogFileSystem
  const directory = yield* files.openDirectory(yield* temporaryDirectory)
  const create = (name: string) => Effect.acquireRelease(directory.create(name, 0), (file) => file.close)
  return { create, directory }
}).pipe(Effect.provide(NodeLogFileSystem.layer))

it.effect("a read ends where the file was truncated", () =>
  Effect.gen(function* () {
    const { create } = yield* setUp
    const file = yield* create("a")
    yield* file.write([Uint8Array.of(1, 2, 3, 4)], 0)
    yield* file.truncate(3)
    // Ask for ten bytes from offset 1.
    expect(yield* file.read(1, 10)).toEqual(Uint8Array.of(2, 3))
  })
)

it.effect("a short write or read is continued until all bytes are transferred", () =>
  Effect.gen(function* () {
    const { create } = yield* setUp
    const file = yield* create("a")

    // Let each system call transfer at most three bytes.
    const maxBytes = 3
    const { read, writevSync } = Fs
    vi.spyOn(Fs, "writevSync").mockImplementation((descriptor, parts, at) =>
      writevSync(descriptor, [Buffer.concat(parts as Array<Uint8Array>).subarray(0, maxBytes)], at)
    )
    const readPart = (
      descriptor: number,
      into: Uint8Array,
      from: number,
      bytes: number,
      at: number,
      done: () => void
    ) => read(descriptor, into, from, Math.min(bytes, maxBytes), at, done)
    vi.spyOn(Fs, "read").mockImplementation(readPart as typeof read)
    syncBuiltinESMExports()

    const offset = 10
    yield* file.write([Uint8Array.of(1, 2), Uint8Array.of(3, 4, 5, 6), Uint8Array.of(7, 8)], offset)
    expect(yield* file.read(offset, 8)).toEqual(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8))
  })
)

it.effect("a file that did not fit on the disk can be created later", () =>
  Effect.gen(function* () {
    const { create } = yield* setUp
    // `create` opens the file, and then sets its size. If it left the file behind, its name would be taken.
    vi.spyOn(Fs, "ftruncateSync").mockImplementationOnce(() => {
      throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" })
    })
    syncBuiltinESMExports()
    expect((yield* Effect.flip(create("a"))).reason._tag).toBe("IoFailed")
    yield* create("a")
  })
)

it.effect("the size and the free space of a volume are reported in bytes", () =>
  Effect.gen(function* () {
    const { directory } = yield* setUp
    // The volume has ten blocks of 1000 bytes, and three of them are available. As on virtiofs, `bsize` is
    // 256 times the size of a block.
    const stats = Object.assign(Fs.statfsSync(directory.path), {
      bavail: 3,
      blocks: 10,
      frsize: 1000,
      bsize: 256_000
    })
    vi.spyOn(Fs, "statfsSync").mockReturnValueOnce(stats)
    syncBuiltinESMExports()
    expect(yield* directory.space).toMatchObject({ volumeBytes: 10_000, freeBytes: 3000 })
  })
)

it.effect("a volume that cannot report its free space counts as unlimited", () =>
  Effect.gen(function* () {
    const { directory } = yield* setUp
    vi.spyOn(Fs, "statfsSync").mockImplementationOnce(() => {
      throw new Error("not implemented")
    })
    syncBuiltinESMExports()
    expect((yield* directory.space).freeBytes).toBe(Infinity)
  })
)

it.effect("no file is created, truncated, renamed or removed after another process has taken the lock", () =>
  Effect.gen(function* () {
    const { create, directory } = yield* setUp
    yield* directory.lock
    const file = yield* create("a")
    yield* file.write([Uint8Array.of(1)], 0)

    // Do what a process does when it takes the lock: change the time of the lock file.
    Fs.utimesSync(`${directory.path}/store.lock`, 1, 1)
    const changes = [
      Effect.asVoid(create("b")),
      file.truncate(0),
      directory.rename("a", "c"),
      directory.remove("a")
    ]
    for (const change of changes) expect((yield* Effect.flip(change)).reason._tag).toBe("IoFailed")

    expect((yield* directory.list).toSorted()).toEqual(["a", "store.lock"])
    expect(yield* file.sizeBytes).toBe(1)
  })
)
