/**
 * Moves a restored store into the directory of a node that has no cluster. Every step can be repeated after a
 * crash, and `store.restoring` keeps a node from starting in between.
 */
import * as Fs from "node:fs"
import { join } from "node:path"
import * as Effect from "effect/Effect"
import * as FileErrors from "../fs/FileErrors.ts"
import { type LogDirectory, LogFileSystem, lockFileName } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Restore from "./Restore.ts"

const { identityFileName, restoringFileName } = StoreDirectory

const listStoreFiles = (directory: LogDirectory) =>
  Effect.map(directory.list, (names) => {
    const staying = [lockFileName, restoringFileName, ...StoreDirectory.foreignFiles(names)]
    return names.filter((name) => !StoreDirectory.isOfFileSystem(name) && !staying.includes(name))
  })

export const install = Effect.fnUntraced(function* (path: string, from: string) {
  const files = yield* LogFileSystem
  const [directory, source] = [yield* files.openDirectory(path), yield* files.openDirectory(from)]
  const move = (name: string) =>
    Effect.try({
      try: () => Fs.renameSync(join(source.path, name), join(directory.path, name)),
      catch: FileErrors.ioFailed("move", join(source.path, name))
    }).pipe(Effect.andThen(directory.sync), Effect.andThen(source.sync))

  yield* directory.lock
  // The identity moves first. So while the source has it, all files of the directory are those of the earlier
  // store.
  const isUntouched = (yield* source.list).includes(identityFileName)
  if (!(yield* directory.list).includes(restoringFileName)) {
    if (((yield* StoreDirectory.read(directory))?.cluster ?? null) !== null) return false
    if (!isUntouched) return true
    yield* Restore.begin(directory)
  }
  if (isUntouched) {
    yield* Effect.forEach(yield* listStoreFiles(directory), directory.remove)
    yield* directory.sync
    yield* move(identityFileName)
  }
  yield* Effect.forEach(yield* listStoreFiles(source), move)
  yield* directory.remove(restoringFileName)
  yield* directory.sync
  return true
}, Effect.scoped)
