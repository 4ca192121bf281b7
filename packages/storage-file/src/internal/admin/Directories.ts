/**
 * Operations on real directories, which `unstable.ts` exports to other packages. The archive installs a
 * restored store, the development node moves its data aside, and the archive and the CLI create and fsync
 * directories.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as FileErrors from "../fs/FileErrors.ts"
import * as NodeLogFileSystem from "../fs/NodeLogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Install from "./Install.ts"
import * as MoveAside from "./MoveAside.ts"

/**
 * Moves the store that `FileAdmin.restore` has created in `from` into the directory of a stopped node, and
 * deletes the node's previous store. Both directories must be on the same file system.
 *
 * Returns false, and changes nothing, if the node already belongs to a cluster. After a crash, call it again
 * with the same arguments.
 */
export const install = (directory: string, from: string): Effect.Effect<boolean, StorageError> =>
  Effect.provide(Install.install(directory, from), NodeLogFileSystem.layer)

/**
 * Renames the directory of a stopped node to `DIRECTORY.1`, and returns that path. Earlier copies become `.2`
 * and `.3`, and the previous `.3` is deleted if its name is needed. Fails with `StoreLocked` while a node is
 * running in one of these directories, and with `NotAStore` if one of them has files that are not a store's.
 *
 * Use it only for development. A member of a real cluster must not restart without its votes and its log.
 */
export const moveAside = (directory: string): Effect.Effect<string, StorageError> =>
  Effect.provide(MoveAside.moveAside(directory), NodeLogFileSystem.layer)

/**
 * Creates a directory and its missing parents as the store does: durably, and accessible only to this user.
 * Fails with `IoFailed`.
 */
export const makeDirectory = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.uninterruptible(
    Effect.tryPromise({
      try: () => StoreDirectory.make(directory),
      catch: FileErrors.ioFailed("create", directory)
    })
  )

/**
 * Makes a directory's entries durable (fsync), such as the name of a backup that was renamed into it. Fails
 * with `IoFailed`.
 */
export const syncDirectory = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.tryPromise({
    try: () => StoreDirectory.sync(directory),
    catch: FileErrors.ioFailed("sync", directory)
  })
