import { closeSync, fsyncSync, openSync, readFileSync } from "node:fs"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Stream from "effect/Stream"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as BackupFile from "../../src/client/BackupFile.ts"

const backup = new URL("../../../../tests/release/formats/0.1.0/all.backup", import.meta.url)

/** Effect's file system has kept Node's original `fsync` since it was loaded, so `Fsyncs` would miss it. */
const withVisibleFsyncs = Effect.updateService(FileSystem.FileSystem, (fs): FileSystem.FileSystem => ({
  ...fs,
  open: (path, options) => {
    const sync = Effect.sync(() => {
      const descriptor = openSync(path, "r")
      fsyncSync(descriptor)
      closeSync(descriptor)
    })
    return Effect.map(fs.open(path, options), (file) => Object.defineProperty(file, "sync", { value: sync }))
  }
}))

it.effect("a backup is durable before it gets its name, and its name before it is reported as saved", () =>
  Effect.gen(function* () {
    const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    const disk = yield* Fsyncs.watch(directory)
    yield* BackupFile.write(`${directory}/a.backup`, Stream.make(readFileSync(backup)))
    expect(disk.takeHistory().flatMap(({ written }) => written)).not.toContain("a.backup")
    expect(disk.unsynced()).toEqual(Fsyncs.nothing)
  }).pipe(withVisibleFsyncs, Effect.provide(NodeServices.layer))
)
