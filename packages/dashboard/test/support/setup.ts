/** Finds a browser and builds the dashboard: once for all tests in a browser. */
import { execFileSync } from "node:child_process"
import * as path from "node:path"
import { site } from "./FakeServer.ts"
import type { TestProject } from "vitest/node"
import * as Chromium from "../../../../tools/vitest/Chromium.ts"

export default (project: TestProject): void => {
  project.provide("chromium", Chromium.find())
  // Prints the sizes, and fails if the page is too large.
  const script = path.resolve(import.meta.dirname, "../../../../tools/build/dashboard.ts")
  execFileSync(process.execPath, [script, site], { stdio: "inherit" })
}
