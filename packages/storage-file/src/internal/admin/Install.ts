/**
 * Moves a restored store into the directory of a node that belongs to no cluster, in place of the node's
 * previous store. `Directories.install` is the entry point, for a restore from the archive.
 *
 * The files cannot all be moved at once, so a crash may leave the work half done. Two things make that safe:
 *
 * - While files are removed and moved, the directory contains the marker `store.restoring`, and no node
 *   starts on it.
 * - The identity file is moved first, so a second call can tell how far the first one got. If the source
 *   still has that file, nothing has been moved, and all store files in the directory belong to the previous
 *   store. Otherwise they all belong to the restored one.
 */
import * as Fs from "node:fs"
import { join } from "node:path"
import * as Effect from "effect/Effect"
import * as FileErrors from "../fs/FileErrors.ts"
import { type LogDirectory, LogFileSystem, lockFileName } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Restore from "./Restore.ts"

const { identityFileName, restoringFileName } = StoreDirectory

/**
 * Returns true if the restored store is now in `path`, and false if the node already belongs to a cluster.
 */
export const install = Effect.fnUntraced(function* (path: string, from: string) {
  const files = yield* LogFileSystem
  const target = yield* files.openDirectory(path)
  const source = yield* files.openDirectory(from)
  yield* target.lock

  const sourceHasIdentity = (yield* source.list).includes(identityFileName)
  const wasInterrupted = (yield* target.list).includes(restoringFileName)
  if (!wasInterrupted) {
    const identity = yield* StoreDirectory.read(target)
    if (identity !== undefined && identity.cluster !== null) return false
    // The identity has moved and the marker is gone, so an earlier call has done everything.
    if (!sourceHasIdentity) return true
    yield* Restore.createMarker(target)
  }

  if (sourceHasIdentity) {
    // The previous store must be durably gone before the identity moves, because from then on its files would
    // be taken for restored ones.
    yield* Effect.forEach(yield* listStoreFiles(target), target.remove)
    yield* target.sync
    yield* move(identityFileName, source, target)
  }
  yield* Effect.forEach(yield* listStoreFiles(source), (name) => move(name, source, target))

  yield* target.remove(restoringFileName)
  yield* target.sync
  return true
}, Effect.scoped)

/**
 * Moves a file durably. The target is fsynced before the source, so that the old name is durably removed only
 * when the new one is durable.
 */
const move = (name: string, source: LogDirectory, target: LogDirectory) =>
  Effect.try({
    try: () => Fs.renameSync(join(source.path, name), join(target.path, name)),
    catch: FileErrors.ioFailed("move", join(source.path, name))
  }).pipe(Effect.andThen(target.sync), Effect.andThen(source.sync))

/**
 * The files to remove or move. The lock file, the marker, hidden files and files that are not a store's all
 * stay where they are.
 */
const listStoreFiles = (directory: LogDirectory) =>
  Effect.map(directory.list, (names) => {
    const staying = [lockFileName, restoringFileName, ...StoreDirectory.foreignFiles(names)]
    return names.filter((name) => !StoreDirectory.isOfFileSystem(name) && !staying.includes(name))
  })
