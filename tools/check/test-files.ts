/**
 * Checks that no test is lost: each test file runs in the gate or in the long run, or the list below says why
 * it does not.
 *
 * Vitest says which of its projects run a file, and `.ci/run` which steps there are. A step has the name of
 * its project.
 */
import { execFileSync } from "node:child_process"
import * as path from "node:path"
import { createVitest } from "vitest/node"

const notInCi: Readonly<Record<string, string>> = {
  "**/*.containers.test.ts": "they need a container engine; on GitHub they are a job of their own",
  "**/*.hunt.ts": "they search for many minutes, and a test in the gate has a short form of each"
}

const root = path.resolve(import.meta.dirname, "../..")
const readLines = (program: string, ...args: ReadonlyArray<string>) =>
  execFileSync(program, args, { cwd: root, encoding: "utf8" }).trim().split("\n")

// Without it, the project `test` leaves out the slow files, which the step `full-size` runs.
process.env["TEST_SCALE"] = "1"
const vitest = await createVitest("test", { root, watch: false })
const specifications = await vitest.globTestSpecifications()
await vitest.close()

const findFilesOfSteps = (steps: ReadonlyArray<string>) =>
  new Set(
    specifications
      .filter(({ project }) => steps.includes(project.name))
      .map(({ moduleId }) => path.relative(root, moduleId).replaceAll(path.sep, "/"))
  )
const gate = findFilesOfSteps(readLines("bash", ".ci/run", "--list"))
const longRun = findFilesOfSteps(readLines("bash", ".ci/run", "--list", "--all"))

// Also the names that Vitest is not told to look for, such as `x.spec.ts` and `x.test.tsx`.
const listFiles = (...flags: ReadonlyArray<string>) =>
  readLines("git", "ls-files", "--exclude-standard", ...flags)
const deleted = new Set(listFiles("--deleted"))
const files = listFiles("--cached", "--others").filter(
  (file) => /\.(test|spec|hunt)\.[cm]?[jt]sx?$/.test(file) && !deleted.has(file)
)

const outside = files.filter((file) => !longRun.has(file))
const lost = outside.filter((file) => !Object.keys(notInCi).some((glob) => path.matchesGlob(file, glob)))
for (const file of lost)
  console.log(
    `${file} runs in no step of .ci/run. Give it a name that a project of vitest.config.ts includes, give that project a step, ` +
      "or add the file to the list in tools/check/test-files.ts, with the reason"
  )
console.log(
  `${files.length} test files: ${gate.size} in the gate, ${longRun.size - gate.size} only in the long run, ` +
    `${outside.length - lost.length} listed with a reason, ${lost.length} lost`
)
process.exitCode = lost.length === 0 ? 0 : 1
