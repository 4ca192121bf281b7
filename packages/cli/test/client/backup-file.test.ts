/**
 * Checks that `BackupFile.write` survives a power failure. It writes to a real directory, while `Fsyncs`
 * records which changes in that directory are not durable yet.
 */
import { closeSync, fsyncSync, openSync, readFileSync } from "node:fs"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Stream from "effect/Stream"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as BackupFile from "../../src/client/BackupFile.ts"

/** `write` checks what it writes, so it needs a valid backup. Any one would do. */
const validBackup = new URL("../../../../tests/release/formats/85a80ca3c/all.backup", import.meta.url)

/**
 * Makes the `sync` of an open file call Node's `fsyncSync`, which `Fsyncs` replaces. Effect's file system
 * keeps the original `fsync` from the time when it was loaded, so `Fsyncs` would not see its calls.
 */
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

it.effect(
  "a backup is fsynced before it gets its final name, and that name is durable when `write` returns",
  () =>
    Effect.gen(function* () {
      const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
      const disk = yield* Fsyncs.watch(directory)
      yield* BackupFile.write(`${directory}/a.backup`, Stream.make(readFileSync(validBackup)))

      // These files had contents that were not durable, just before one of the fsyncs.
      const unsyncedFiles = disk.takeHistory().flatMap(({ written }) => written)
      expect(unsyncedFiles).not.toContain("a.backup")
      expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
    }).pipe(withVisibleFsyncs, Effect.provide(NodeServices.layer))
)
