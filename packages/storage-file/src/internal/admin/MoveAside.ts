/**
 * Renames the directory of a stopped development node, so that the node starts empty. As with rotated log
 * files, the last few directories are kept as `PATH.1` (the newest), `PATH.2` and so on.
 * `Directories.moveAside` is the entry point.
 */
import * as Fs from "node:fs"
import { NotAStore, StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as FileErrors from "../fs/FileErrors.ts"
import { LogFileSystem } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"

const keptCopies = 3

/** Returns the directory's new path. */
export const moveAside = Effect.fnUntraced(function* (path: string) {
  const files = yield* LogFileSystem
  const copyPaths = Array.from({ length: keptCopies }, (_, index) => `${path}.${index + 1}`)
  const existingCopies = copyPaths.filter((copy) => Fs.existsSync(copy))

  // These directories are about to be renamed, and the oldest may be deleted. So check first that each
  // contains only a store, and that no node is running in it.
  for (const location of [path, ...existingCopies]) {
    const readable = yield* files.openReadOnly(location)
    const foreign = StoreDirectory.foreignFiles(yield* readable.list)
    if (foreign.length > 0)
      return yield* new StorageError({
        reason: new NotAStore({ location, found: StoreDirectory.shorten(foreign) })
      })
    // The lock is released at once, because Windows cannot rename a directory that has an open file. If a
    // node takes the lock before the rename, it stops at its next write, because its lock file is gone.
    const directory = yield* files.openDirectory(location)
    yield* Effect.scoped(directory.lock)
  }

  yield* Effect.try({
    try: () => rotate(path, copyPaths, existingCopies),
    catch: FileErrors.ioFailed("move", path)
  })
  return copyPaths[0]!
})

/**
 * Renames `path` to the first of `copyPaths`. To make room, each copy before the first unused name moves on
 * by one. If all names are in use, the oldest copy is deleted.
 */
const rotate = (
  path: string,
  copyPaths: ReadonlyArray<string>,
  existingCopies: ReadonlyArray<string>
): void => {
  let freeIndex = copyPaths.findIndex((copy) => !existingCopies.includes(copy))
  if (freeIndex === -1) {
    freeIndex = copyPaths.length - 1
    Fs.rmSync(copyPaths[freeIndex]!, { recursive: true })
  }
  for (let index = freeIndex; index > 0; index--) Fs.renameSync(copyPaths[index - 1]!, copyPaths[index]!)
  Fs.renameSync(path, copyPaths[0]!)
}
