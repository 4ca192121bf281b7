/** The operations of `LogFileSystem` on real files. Most other tests use the files in memory. */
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

const setUp = Effect.gen(function* () {
  const directory = yield* (yield* LogFileSystem).openDirectory(yield* temporaryDirectory)
  const create = (name: string) => Effect.acquireRelease(directory.create(name, 0), (file) => file.close)
  return { create, directory }
}).pipe(Effect.provide(NodeLogFileSystem.layer))

it.effect("a read ends where the file was truncated", () =>
  Effect.gen(function* () {
    const file = yield* (yield* setUp).create("a")
    yield* file.write([Uint8Array.of(1, 2, 3, 4)], 0)
    yield* file.truncate(3)
    expect(yield* file.read(1, 10)).toEqual(Uint8Array.of(2, 3))
  })
)

it.effect("a write or read of which the system does only a part is continued where it ended", () =>
  Effect.gen(function* () {
    const file = yield* (yield* setUp).create("a")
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
    yield* file.write([Uint8Array.of(1, 2), Uint8Array.of(3, 4, 5, 6), Uint8Array.of(7, 8)], 10)
    expect(yield* file.read(10, 8)).toEqual(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8))
  })
)

it.effect("a file that did not fit on the disk can be created later", () =>
  Effect.gen(function* () {
    const { create } = yield* setUp
    vi.spyOn(Fs, "ftruncateSync").mockImplementationOnce(() => {
      throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" })
    })
    syncBuiltinESMExports()
    expect((yield* Effect.flip(create("a"))).reason._tag).toBe("IoFailed")
    yield* create("a")
  })
)

it.effect(
  "the space of a volume is reported in bytes, and one that reports nothing is not taken for full",
  () =>
    Effect.gen(function* () {
      const { directory } = yield* setUp
      const stats = Object.assign(Fs.statfsSync(directory.path), { bavail: 3, blocks: 10, bsize: 1000 })
      vi.spyOn(Fs, "statfsSync")
        .mockReturnValueOnce(stats)
        .mockImplementationOnce(() => {
          throw new Error("not implemented")
        })
      syncBuiltinESMExports()
      expect(yield* directory.space).toMatchObject({ volumeBytes: 10_000, freeBytes: 3000 })
      expect((yield* directory.space).freeBytes).toBe(Infinity)
    })
)

it.effect("nothing is changed after another process has taken the lock", () =>
  Effect.gen(function* () {
    const { create, directory } = yield* setUp
    yield* directory.lock
    const file = yield* create("a")
    yield* file.write([Uint8Array.of(1)], 0)
    // Each owner of the lock sets another time on its file.
    Fs.utimesSync(`${directory.path}/store.lock`, 1, 1)
    for (const change of [
      Effect.asVoid(create("b")),
      file.truncate(0),
      directory.rename("a", "c"),
      directory.remove("a")
    ])
      expect((yield* Effect.flip(change)).reason._tag).toBe("IoFailed")
    expect((yield* directory.list).toSorted()).toEqual(["a", "store.lock"])
    expect(yield* file.sizeBytes).toBe(1)
  })
)
