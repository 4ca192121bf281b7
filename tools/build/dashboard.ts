/**
 * `node tools/build/dashboard.ts DIRECTORY`: writes the dashboard of a node to DIRECTORY, and replaces what
 * is there. Prints its compressed size, and fails if it is above the limit. Without a directory it writes the
 * module that the package publishes.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { buildDashboard, checkSize, dashboardModule } from "./site.ts"

const directory = process.argv[2]

if (directory === undefined) {
  const module = path.join(import.meta.dirname, "../../packages/dashboard/dist/internal/Page.js")
  fs.writeFileSync(module, await dashboardModule())
} else {
  await buildDashboard(path.resolve(directory))
  process.exitCode = checkSize(directory, 90_000) ? 0 : 1
}
