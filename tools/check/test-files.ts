/**
 * Checks that CI runs every test file, unless `notInCi` below says why it does not. Any other file that CI
 * does not run is "lost": the script names it, and exits with code 1. It is a part of `pnpm check`.
 *
 * A step of `.ci/run` that runs a Vitest project has the name of that project, so we can ask Vitest which
 * files belong to a step. The script also checks that `.ci/deferred` lists only files that can be deferred.
 */
import { execFileSync } from "node:child_process"
import { readFileSync } from "node:fs"
import * as path from "node:path"
import { createVitest } from "vitest/node"

/** The test files that no step of `.ci/run` runs, as globs, each with its reason. */
const notInCi: Readonly<Record<string, string>> = {
  "**/*.containers.test.ts": "they need a container engine; on GitHub they are a job of their own",
  "**/*.hunt.ts": "they search for many minutes, and a test in the gate has a short form of each"
}

const root = path.resolve(import.meta.dirname, "../..")

/** Runs a program in the root of the repository, and returns the lines of its output. */
const readLines = (program: string, ...args: ReadonlyArray<string>) =>
  execFileSync(program, args, { cwd: root, encoding: "utf8" }).trim().split("\n")

// If TEST_SCALE is not set, the project `test` leaves out the `*.slow.test.ts` files. They would then count
// as lost, although the step `slow` sets the variable and runs them.
process.env["TEST_SCALE"] = "1"
const vitest = await createVitest("test", { root, watch: false })
const specifications = await vitest.globTestSpecifications()
await vitest.close()

const steps = [...readLines("bash", ".ci/run", "--list"), ...readLines("bash", ".ci/run", "--list", "--all")]

/** The test files that CI runs, as paths from the root in Git's notation. */
const filesInCi = new Set(
  specifications
    .filter(({ project }) => steps.includes(project.name))
    .map(({ moduleId }) => path.relative(root, moduleId).replaceAll(path.sep, "/"))
)

/** This also matches names that Vitest is not told to look for, such as `x.spec.ts` and `x.test.tsx`. */
const testFileName = /\.(test|spec|hunt)\.[cm]?[jt]sx?$/

// The test files of the working tree: those that Git tracks and that still exist, and new ones.
const listGitFiles = (...flags: ReadonlyArray<string>) =>
  readLines("git", "ls-files", "--exclude-standard", ...flags)
const deleted = new Set(listGitFiles("--deleted"))
const testFiles = listGitFiles("--cached", "--others").filter(
  (file) => testFileName.test(file) && !deleted.has(file)
)

const hasReason = (file: string) => Object.keys(notInCi).some((glob) => path.matchesGlob(file, glob))
const lost = testFiles.filter((file) => !filesInCi.has(file) && !hasReason(file))

const deferred = readFileSync(path.join(root, ".ci/deferred"), "utf8")
  .split("\n")
  .filter((line) => line !== "" && !line.startsWith("#"))
const notDeferrable = deferred.filter(
  (file) => !filesInCi.has(file) || !/\.(slow|process)\.test\.ts$/.test(file)
)

for (const file of lost)
  console.log(
    `${file} runs in no step of .ci/run. Give it a name that a project of vitest.config.ts includes, give that project a step, ` +
      "or add the file to the list in tools/check/test-files.ts, with the reason"
  )
for (const file of notDeferrable)
  console.log(
    `.ci/deferred lists ${file}. Expected the path of an existing .slow.test.ts or .process.test.ts file`
  )
process.exitCode = lost.length + notDeferrable.length === 0 ? 0 : 1
