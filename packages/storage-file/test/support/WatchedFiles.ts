/** Files in memory that record the operations on them. */
import { type LogFile, LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import type { MemoryLogFileSystem } from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/**
 * Records creations, renames, writes and fsyncs in order. Names are `.wal`, `.wal.new`, `.wal.old`, without
 * their numbers.
 */
export const watched = (files: MemoryLogFileSystem, operations: Array<string>) => {
  const ending = (name: string) => name.slice(name.indexOf("."))
  const note = (...words: ReadonlyArray<string>) => Effect.sync(() => void operations.push(words.join(" ")))
  const watch = (name: string, file: LogFile): LogFile => ({
    ...file,
    write: (parts, position) => Effect.andThen(note("write", name), file.write(parts, position)),
    sync: Effect.andThen(note("fsync", name), file.sync)
  })
  return Layer.succeed(LogFileSystem, {
    ...files.files,
    openDirectory: (path) =>
      Effect.map(files.files.openDirectory(path), (opened) => ({
        ...opened,
        open: (name) => Effect.map(opened.open(name), (file) => watch(name, file)),
        create: (name, bytes) =>
          Effect.andThen(
            note("create", ending(name)),
            Effect.map(opened.create(name, bytes), (file) => watch(name, file))
          ),
        sync: Effect.andThen(note("sync names"), opened.sync),
        rename: (from, to) =>
          Effect.andThen(note("rename", ending(from), ending(to)), opened.rename(from, to))
      }))
  })
}
