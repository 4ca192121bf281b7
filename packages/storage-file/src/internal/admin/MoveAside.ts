/**
 * Renames the directory of a stopped node, so that the node starts empty, and bounds the number of such
 * copies.
 */
import * as Fs from "node:fs"
import { NotAStore, StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as FileErrors from "../fs/FileErrors.ts"
import { LogFileSystem } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"

const keptCopies = 3

export const moveAside = Effect.fnUntraced(function* (path: string) {
  const files = yield* LogFileSystem
  const copies = Array.from({ length: keptCopies }, (_, at) => `${path}.${at + 1}`)
  const existing = [path, ...copies.filter((copy) => Fs.existsSync(copy))]
  for (const each of existing) {
    const foreign = StoreDirectory.foreignFiles(yield* (yield* files.openReadOnly(each)).list)
    if (foreign.length > 0)
      return yield* new StorageError({
        reason: new NotAStore({ location: each, found: StoreDirectory.shorten(foreign) })
      })
    // Windows cannot rename a directory with an open file, so the lock is not kept. A node that takes it
    // meanwhile stops at its next write, because its lock file is gone.
    yield* Effect.scoped((yield* files.openDirectory(each)).lock)
  }
  yield* Effect.try({
    try: () => {
      if (existing.length > keptCopies) Fs.rmSync(existing.pop()!, { recursive: true })
      // Up to the first free name, each directory takes the name of the next older one.
      const free = copies.findIndex((copy) => !existing.includes(copy))
      for (let at = free; at >= 0; at--) Fs.renameSync(existing[at]!, copies[at]!)
    },
    catch: FileErrors.ioFailed("move", path)
  })
  return copies[0]!
})
