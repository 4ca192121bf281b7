import { execFileSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"

it("a path of 180 characters is accepted, and a longer one is refused before and after `git add`", () => {
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), "paths-"))
  onTestFinished(() => fs.rmSync(cwd, { recursive: true }))
  const script = path.join(import.meta.dirname, "../path-lengths.ts")
  const check = () => spawnSync(process.execPath, [script], { cwd, encoding: "utf8" })
  execFileSync("git", ["init", "--quiet"], { cwd })
  fs.mkdirSync(path.join(cwd, "folder"))
  const longest = "folder/".padEnd(180, "a")
  fs.writeFileSync(path.join(cwd, longest), "")
  expect(check()).toMatchObject({ status: 0, stdout: "" })

  fs.writeFileSync(path.join(cwd, `${longest}b`), "")
  const refusal = {
    status: 1,
    stdout: expect.stringContaining(`${longest}b: the path has 181 characters`) as unknown
  }
  expect(check()).toMatchObject(refusal)
  execFileSync("git", ["add", "."], { cwd })
  expect(check()).toMatchObject(refusal)
})
