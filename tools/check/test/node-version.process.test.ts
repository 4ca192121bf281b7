import { spawnSync } from "node:child_process"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"

const run = (...flags: ReadonlyArray<string>) =>
  spawnSync(process.execPath, [...flags, join(import.meta.dirname, "../node-version.js")], {
    encoding: "utf8"
  })

it("only a Node that can't run TypeScript is refused, with advice", () => {
  expect(run()).toMatchObject({ status: 0, stderr: "" })
  const { status, stderr } = run("--no-experimental-strip-types")
  expect(status).toBe(1)
  expect(stderr).toContain("Install Node 26.1")
})
