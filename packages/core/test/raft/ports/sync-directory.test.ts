/** Tests how `SyncDirectory` reports errors of the file system. The file system is a fake. */
import { expect, it } from "vitest"
import { errnoOf, syncDirectory } from "../../../src/internal/raft/ports/SyncDirectory.ts"

/** An error with a `code`, like those that Node.js throws when a system call fails. */
const errorOf = (code: string) => Object.assign(new Error(code), { code })

it.each([
  // EINVAL means that the file system does not support the call, so the message says what to do.
  ["EINVAL", /cannot fsync a directory \(EINVAL\); use one that can/],
  // Any other failure of the disk is passed on unchanged.
  ["EIO", /^EIO$/]
])(
  "when the fsync of a directory fails with %s, the error has that code, and the directory is closed",
  async (code, message) => {
    let isClosed = false
    const directory = {
      sync: () => Promise.reject(errorOf(code)),
      close: () => {
        isClosed = true
        return Promise.resolve()
      }
    }
    const syncing = syncDirectory({ open: () => Promise.resolve(directory) }, "linux", "/data")
    await expect(syncing).rejects.toThrow(message)
    await expect(syncing).rejects.toMatchObject({ code })
    expect(isClosed).toBe(true)
  }
)

it("an exceeded disk quota is named EDQUOT, although Node.js reports only its number", () => {
  // 122 is the number of EDQUOT on Linux.
  expect(errnoOf(errorOf("Unknown system error -122"))).toBe("EDQUOT")
})
