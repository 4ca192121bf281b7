/**
 * When SQLite cannot open a file, it does not pass on the system's error. So `toStorageError` examines the
 * directory, and tells the operator the cause. Each case fakes the call of `node:fs` that reveals one cause.
 */
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { toStorageError } from "../../src/internal/files/FileErrors.ts"

const SQLITE_CANTOPEN = 14

/** Makes `statfsSync` report the real numbers with these changes. */
const fakeStats = (changed: Partial<NodeFs.StatsFs>) => {
  const stats = Object.assign(NodeFs.statfsSync(NodeOs.tmpdir()), changed)
  return vi.spyOn(NodeFs, "statfsSync").mockReturnValue(stats)
}

/** Returns a function that throws the system error with this code. */
const failWith = (code: string) => () => {
  throw Object.assign(new Error(code), { code })
}

it.each([
  [/mounted read-only/, () => vi.spyOn(NodeFs, "accessSync").mockImplementation(failWith("EROFS"))],
  [/too many open files/, () => vi.spyOn(NodeFs, "opendirSync").mockImplementation(failWith("EMFILE"))],
  // `files` counts all inodes, `ffree` the free ones, and `bavail` the free blocks.
  [/no free inodes/, () => fakeStats({ files: 64, ffree: 0 })],
  [/the disk is full/, () => fakeStats({ ffree: 1, bavail: 5 })],
  [/check owner and permissions/, () => vi.spyOn(NodeFs, "accessSync").mockImplementation(failWith("EACCES"))]
])("the error for a file that SQLite cannot open names the cause: %s", (expected, breakDisk) => {
  const spy = breakDisk()
  onTestFinished(() => spy.mockRestore())
  const cause = Object.assign(new Error("unable to open database file"), { errcode: SQLITE_CANTOPEN })
  expect(toStorageError("open", `${NodeOs.tmpdir()}/state.0.db`)(cause).message).toMatch(expected)
})
