/**
 * The packages' `prepack` script overwrites a `package.json`, so it must do nothing unless pnpm is installing
 * the package from a git URL. These tests run the real script on a made-up repository, with the environment
 * that a package manager would give it. `git-url.e2e.test.ts` tests the installation itself.
 */
import { execFileSync, spawnSync } from "node:child_process"
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"

const root = path.resolve(import.meta.dirname, "../../..")
const manifest = '{ "name": "@effect-raft/core", "publishConfig": { "exports": {} } }'

/** Runs the script in a package, checks that this has changed nothing, and returns how the script ended. */
const runScript = (options: { command?: string; script?: string; isOnBranch?: boolean }) => {
  const repository = fs.mkdtempSync(path.join(tmpdir(), "effect-raft-prepack-"))
  onTestFinished(() => fs.rmSync(repository, { recursive: true }))
  const cwd = path.join(repository, "packages/core")
  fs.mkdirSync(cwd, { recursive: true })
  fs.writeFileSync(path.join(cwd, "package.json"), manifest)
  if (options.isOnBranch) execFileSync("git", ["init", "--quiet"], { cwd: repository })

  const env = { ...process.env, npm_command: options.command, npm_lifecycle_event: options.script }
  const script = path.join(root, "tools/build/from-git.ts")
  const ended = spawnSync(process.execPath, [script], { cwd, env, encoding: "utf8" })

  expect(fs.readdirSync(cwd)).toEqual(["package.json"])
  expect(fs.readFileSync(path.join(cwd, "package.json"), "utf8")).toBe(manifest)
  return ended
}

it.each([
  { how: "with node" },
  { how: "with `pnpm run prepack`", command: "run-script", script: "prepack" },
  { how: "with `npm run prepack`", command: "run", script: "prepack" },
  {
    how: "by any other command in a clone on a branch",
    command: "stage",
    script: "prepack",
    isOnBranch: true
  }
])("started $how, the script fails and changes nothing", (options) => {
  const { status, stderr } = runScript(options)
  expect(status).toBe(1)
  expect(stderr).toContain("Nothing was changed")
})

it("as a step of `pnpm pack`, the script succeeds and changes nothing", () => {
  expect(runScript({ command: "pack", script: "prepack", isOnBranch: true }).status).toBe(0)
})

it.each(fs.globSync("packages/*/package.json", { cwd: root }))(
  "%s can be installed from a git URL",
  (file) => {
    const { dependencies = {}, scripts } = JSON.parse(fs.readFileSync(path.join(root, file), "utf8")) as {
      dependencies?: object
      scripts?: object
    }
    expect(scripts).toMatchObject({ prepack: "node ../../tools/build/from-git.ts" })
    // pnpm resolves a git dependency's own dependencies in the user's project, which lacks our catalog.
    expect(Object.values(dependencies)).not.toContain("catalog:")
  }
)
