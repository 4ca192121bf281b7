/**
 * Directory fsync, for all packages that write files. The core imports nothing from Node, so they pass in the
 * file system module.
 */

/** The part of `node:fs/promises` that is needed. */
interface Files {
  readonly open: (path: string, flags: "r") => Promise<{ sync(): Promise<void>; close(): Promise<void> }>
}

/**
 * Makes a directory's entries durable after a file has been created, renamed or removed. `platform` is
 * `process.platform`.
 *
 * On Windows this fsync fails with EPERM, so we rely on the NTFS journal, as PostgreSQL does. Elsewhere every
 * error is reported.
 */
export const syncDirectory = async (files: Files, platform: string, path: string): Promise<void> => {
  if (platform === "win32") return
  const directory = await files.open(path, "r")
  await directory.sync().finally(() => directory.close())
}
