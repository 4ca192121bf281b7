/**
 * `node tools/build/dashboard.ts [DIRECTORY]`: writes the dashboard of a node to `packages/dashboard/dist/internal/page`, or to DIRECTORY, and replaces what is
 * there. Prints its compressed size, and fails if it is above the limit.
 */
import * as path from "node:path"
import { buildDashboard, checkSize } from "./site.ts"

const directory = path.resolve(
  process.argv[2] ?? path.join(import.meta.dirname, "../../packages/dashboard/dist/internal/page")
)

await buildDashboard(directory)
process.exitCode = checkSize(directory, 90_000) ? 0 : 1
