/** The fsync of a directory, for all packages that write files. The core imports nothing of Node, so they pass it in. */

/** The part of `node:fs/promises` that is needed. */
interface Files {
  readonly open: (path: string, flags: "r") => Promise<{ sync(): Promise<void>; close(): Promise<void> }>
}

/**
 * Makes the names in a directory durable, after a file was created, renamed or removed. `platform` is `process.platform`.
 *
 * On Windows this fsync fails with EPERM, so the names are left to the journal of NTFS, as PostgreSQL does.
 * Elsewhere every error is reported.
 */
export const syncDirectory = async (files: Files, platform: string, path: string): Promise<void> => {
  if (platform === "win32") return
  const directory = await files.open(path, "r")
  await directory.sync().finally(() => directory.close())
}
