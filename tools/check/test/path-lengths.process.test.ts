/**
 * Runs `path-lengths.ts` in a child process, in a temporary Git repository. That script refuses paths that
 * are too long for a clone on Windows.
 */
import { execFileSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"

const script = path.join(import.meta.dirname, "../path-lengths.ts")

/** The limit in `path-lengths.ts`. It applies to the path from the root of the repository. */
const maxLength = 180

it("a path of 180 characters is accepted, and a longer one is refused before and after `git add`", () => {
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), "paths-"))
  onTestFinished(() => fs.rmSync(cwd, { recursive: true }))
  const check = () => spawnSync(process.execPath, [script], { cwd, encoding: "utf8" })
  execFileSync("git", ["init", "--quiet"], { cwd })
  fs.mkdirSync(path.join(cwd, "folder"))

  // A path of exactly the limit, including its folder, is accepted.
  const longestAllowed = "folder/".padEnd(maxLength, "a")
  fs.writeFileSync(path.join(cwd, longestAllowed), "")
  expect(check()).toMatchObject({ status: 0, stdout: "" })

  // One more character is refused, even while Git does not track the file.
  const tooLong = `${longestAllowed}b`
  fs.writeFileSync(path.join(cwd, tooLong), "")
  const refusal = {
    status: 1,
    stdout: expect.stringContaining(`${tooLong}: the path has ${maxLength + 1} characters`) as unknown
  }
  expect(check()).toMatchObject(refusal)

  // It is still refused once Git tracks it.
  execFileSync("git", ["add", "."], { cwd })
  expect(check()).toMatchObject(refusal)
})
