/** Tests how `SyncDirectory` opens a directory, and which errors it reports. The file system is a fake. */
import { describe, expect, it } from "vitest"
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

describe("on Windows", () => {
  /** Syncs a directory on a file system whose calls fail with the given codes, and returns those calls. */
  const syncOnWindows = async (failures: { readonly open?: string; readonly sync?: string }) => {
    const calls: Array<string> = []
    const call = (name: string, code?: string) => {
      calls.push(name)
      return code === undefined ? Promise.resolve() : Promise.reject(errorOf(code))
    }
    const directory = { sync: () => call("sync", failures.sync), close: () => call("close") }
    const open = (_path: string, flags: string) => call(`open ${flags}`, failures.open).then(() => directory)
    await syncDirectory({ open }, "win32", "D:\\data")
    return calls
  }

  it("a directory is opened for writing, and flushed", async () => {
    expect(await syncOnWindows({})).toEqual(["open r+", "sync", "close"])
  })

  it("the root of a drive, which this user may not open for writing, is no error", async () => {
    expect(await syncOnWindows({ open: "EPERM" })).toEqual(["open r+"])
  })

  it.each(["EISDIR", "EINVAL", "ENOTSUP"])(
    "a network share that refuses the flush with %s is no error",
    async (code) => {
      expect(await syncOnWindows({ sync: code })).toEqual(["open r+", "sync", "close"])
    }
  )

  it("a failing disk and a missing directory are reported", async () => {
    await expect(syncOnWindows({ sync: "EIO" })).rejects.toMatchObject({ code: "EIO" })
    await expect(syncOnWindows({ open: "ENOENT" })).rejects.toMatchObject({ code: "ENOENT" })
  })
})

it("an exceeded disk quota is named EDQUOT, although Node.js reports only its number", () => {
  // 122 is the number of EDQUOT on Linux.
  expect(errnoOf(errorOf("Unknown system error -122"))).toBe("EDQUOT")
})
