/**
 * `pnpm check:effect`: runs Effect's own diagnostics over the workspace, and fails on any error or warning.
 * They find, for example, an Effect that is never run, a missing `yield*`, or a global timer in the core.
 *
 * The workspace is checked in three _areas_, because their rules differ. Each has a tsconfig in
 * `diagnostics/` that lists its folders directly, because the tool does not follow project references.
 */
import { spawnSync } from "node:child_process"
import * as path from "node:path"

const effectTsgo = path.resolve(import.meta.dirname, "../../node_modules/.bin/effect-tsgo")
const areas = ["core", "packages", "tests"]

/** Prints the diagnostics of an area, and returns whether it passed. */
const diagnose = (area: string): boolean => {
  const project = path.join(import.meta.dirname, "diagnostics", `tsconfig.${area}.json`)
  const result = spawnSync(
    effectTsgo,
    ["diagnostics", "--project", project, "--strict", "--severity", "error,warning", "--format", "text"],
    { encoding: "utf8" }
  )
  const output = result.error?.message ?? `${result.stdout}${result.stderr}`.trim()
  console.log(`${area}: ${output}`)
  return result.status === 0
}

// Check every area, even after one has failed.
const passed = areas.map(diagnose)
process.exitCode = passed.every(Boolean) ? 0 : 1
