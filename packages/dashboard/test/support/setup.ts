/**
 * Vitest's global setup for the dashboard's browser tests (see `vitest.config.ts`). It runs once before them,
 * finds a Chromium, and builds the page into the directory from which `FakeServer` serves it.
 */
import { execFileSync } from "node:child_process"
import * as path from "node:path"
import { site } from "./FakeServer.ts"
import type { TestProject } from "vitest/node"
import * as Chromium from "../../../../tools/vitest/Chromium.ts"

export default (project: TestProject): void => {
  project.provide("chromium", Chromium.find())
  const script = path.resolve(import.meta.dirname, "../../../../tools/build/dashboard.ts")
  execFileSync(process.execPath, [script, site], { stdio: "inherit" })
}
