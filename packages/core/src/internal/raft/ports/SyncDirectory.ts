/**
 * Directory fsync and the names of errors, for all packages that write files. The core imports nothing from
 * Node, so they pass in the file system module.
 */

import * as Predicate from "effect/Predicate"

/** The system's name of an error, such as `ENOENT`. Node has none for `EDQUOT` of Linux and of macOS. */
export const errnoOf = (cause: unknown): string | undefined => {
  if (!Predicate.hasProperty(cause, "code") || !Predicate.isString(cause.code)) return undefined
  return /^Unknown system error -(122|69)$/.test(cause.code) ? "EDQUOT" : cause.code
}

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
  try {
    await directory.sync()
  } catch (cause) {
    const code = errnoOf(cause)
    if (code !== "EINVAL" && code !== "ENOTSUP") throw cause
    const message = `its file system cannot fsync a directory (${code}); use one that can, such as ext4 or xfs`
    throw Object.assign(new Error(message, { cause }), { code })
  } finally {
    await directory.close()
  }
}
