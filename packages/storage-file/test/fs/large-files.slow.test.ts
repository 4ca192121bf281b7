/** The removal of a large file, on a real disk. */
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { largeFileBytes } from "../../src/internal/fs/LargeFiles.ts"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"

it.live("a removed file shrinks only when its last reader has closed, and never under a hard link", () =>
  Effect.gen(function* () {
    const path = yield* Effect.acquireRelease(
      Effect.sync(() => Fs.mkdtempSync(join(tmpdir(), "large-"))),
      (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true }))
    )
    const directory = yield* LogFileSystem.use(({ openDirectory }) => openDirectory(path))
    for (const name of ["read", "linked", "unused"])
      yield* (yield* directory.create(name, largeFileBytes)).close
    Fs.linkSync(join(path, "linked"), join(path, "backup"))
    const reader = yield* directory.openToRead("read")
    const [read, unused] = [Fs.openSync(join(path, "read"), "r"), Fs.openSync(join(path, "unused"), "r")]
    const untilShrunk = (descriptor: number) =>
      Effect.sync(() => Fs.fstatSync(descriptor).size).pipe(
        Effect.repeat({ until: (size) => size < largeFileBytes / 2, schedule: Schedule.spaced(10) }),
        Effect.map(() => Fs.closeSync(descriptor))
      )

    const untilFreeing = (until: (bytes: number) => boolean) =>
      Effect.map(directory.space, ({ freeingBytes }) => freeingBytes!).pipe(
        Effect.repeat({ until, schedule: Schedule.spaced(1) })
      )

    yield* Effect.forEach(["read", "linked", "unused"], directory.remove)
    assert.isAtMost(yield* untilFreeing((bytes) => bytes > 0), largeFileBytes)
    yield* untilShrunk(unused)
    yield* untilFreeing((bytes) => bytes === 0)
    assert.deepStrictEqual(yield* directory.list, ["backup"])
    assert.strictEqual(Fs.statSync(join(path, "backup")).size, largeFileBytes)
    assert.strictEqual(yield* reader.sizeBytes, largeFileBytes)
    yield* Effect.andThen(reader.close, untilShrunk(read))
  }).pipe(Effect.provide(NodeLogFileSystem.layer))
)
