import { expect, it } from "vitest"
import { errnoOf, syncDirectory } from "../../../src/internal/raft/ports/SyncDirectory.ts"

const errorOf = (code: string) => Object.assign(new Error(code), { code })

it.each([
  ["EINVAL", /cannot fsync a directory \(EINVAL\); use one that can/],
  ["EIO", /^EIO$/]
])(
  "an fsync of a directory that fails with %s keeps its code, and closes the directory",
  async (code, message) => {
    let isClosed = false
    const directory = {
      sync: () => Promise.reject(errorOf(code)),
      close: () => Promise.resolve(void (isClosed = true))
    }
    const syncing = syncDirectory({ open: () => Promise.resolve(directory) }, "linux", "/data")
    await expect(syncing).rejects.toThrow(message)
    await expect(syncing).rejects.toMatchObject({ code })
    expect(isClosed).toBe(true)
  }
)

it("a disk quota has its name, although Node knows none", () => {
  expect(errnoOf(errorOf("Unknown system error -122"))).toBe("EDQUOT")
})
