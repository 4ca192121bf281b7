/**
 * The internals that the archive, the development node and the CLI need to prepare a data directory, and to
 * describe a file error.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export * as Directories from "./internal/admin/Directories.ts"
export { errnoMessage } from "./internal/fs/FileErrors.ts"
