import { expect, it, onTestFinished, vi } from "@effect/vitest"
import NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { toStorageError } from "../../src/internal/files/FileErrors.ts"

const withStats = (changed: Partial<NodeFs.StatsFs>) => {
  const stats = Object.assign(NodeFs.statfsSync(NodeOs.tmpdir()), changed)
  return vi.spyOn(NodeFs, "statfsSync").mockReturnValue(stats)
}
const failWith = (code: string) => () => {
  throw Object.assign(new Error(code), { code })
}

it.each([
  [/mounted read-only/, () => vi.spyOn(NodeFs, "accessSync").mockImplementation(failWith("EROFS"))],
  [/too many open files/, () => vi.spyOn(NodeFs, "opendirSync").mockImplementation(failWith("EMFILE"))],
  [/no free inodes/, () => withStats({ files: 64, ffree: 0 })],
  [/the disk is full/, () => withStats({ ffree: 1, bavail: 5 })],
  [/check owner and permissions/, () => vi.spyOn(NodeFs, "accessSync").mockImplementation(failWith("EACCES"))]
])("a file that SQLite cannot open is explained with %s", (expected, breakDisk) => {
  const spy = breakDisk()
  onTestFinished(() => spy.mockRestore())
  const cause = Object.assign(new Error("unable to open database file"), { errcode: 14 })
  expect(toStorageError("open", `${NodeOs.tmpdir()}/state.0.db`)(cause).message).toMatch(expected)
})
