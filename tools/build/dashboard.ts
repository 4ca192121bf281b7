/**
 * Builds the dashboard, the web page that a node serves.
 *
 * - `node tools/build/dashboard.ts DIRECTORY` replaces the contents of DIRECTORY with the page's files.
 * - Without an argument, as in `pnpm build`, it overwrites the compiled `Page.js` of `@effect-raft/dashboard`
 *   with a module that contains those files. That is the module that the package publishes.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { buildDashboard, dashboardModule } from "./site.ts"

const directory = process.argv[2]

if (directory === undefined) {
  const pageModule = path.join(import.meta.dirname, "../../packages/dashboard/dist/internal/Page.js")
  fs.writeFileSync(pageModule, await dashboardModule())
} else {
  await buildDashboard(path.resolve(directory))
}
