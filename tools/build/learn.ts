/**
 * `pnpm learn`: writes the page with the stories about Raft to `apps/learn/site`, a folder for any web host.
 * Prints its compressed size, and fails if it is above the limit. `effect-raft learn` shows the page.
 */
import * as path from "node:path"
import { buildLearn, checkSize } from "./site.ts"

const site = path.resolve(import.meta.dirname, "../../apps/learn/site")

await buildLearn(site)
process.exitCode = checkSize(site, 375_000) ? 0 : 1
