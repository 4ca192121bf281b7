/**
 * Runs `node-version.js` in a child process. That script runs before the README's commands, and stops them if
 * Node cannot run TypeScript.
 */
import { spawnSync } from "node:child_process"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"

const script = join(import.meta.dirname, "../node-version.js")

const runCheck = (...nodeFlags: ReadonlyArray<string>) =>
  spawnSync(process.execPath, [...nodeFlags, script], { encoding: "utf8" })

it("a Node that can run TypeScript passes the check without a warning", () => {
  expect(runCheck()).toMatchObject({ status: 0, stderr: "" })
})

it("a Node that can't run TypeScript fails the check, which says what version to install", () => {
  // The flag turns off the support for TypeScript, so that this Node stands in for an old one.
  const { status, stderr } = runCheck("--no-experimental-strip-types")
  expect(status).toBe(1)
  expect(stderr).toContain("Install Node 26.1")
})
