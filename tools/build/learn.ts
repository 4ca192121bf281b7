/**
 * `pnpm learn`: builds the learn page, which teaches Raft with stories that run in the browser. `effect-raft
 * learn` serves that page.
 *
 * The output goes to `apps/learn/site`, and any static web host can serve it. The script prints its
 * compressed size, and fails if that is above the limit.
 */
import * as path from "node:path"
import { buildLearn, checkSize } from "./site.ts"

/**
 * The size budget of the page. The page contains the real node and quotes its sources, so it grows with them.
 */
const maxCompressedBytes = 385_000

const site = path.resolve(import.meta.dirname, "../../apps/learn/site")

await buildLearn(site)
process.exitCode = checkSize(site, maxCompressedBytes) ? 0 : 1
