/**
 * `pnpm learn`: builds the learn page, which teaches Raft with stories that run in the browser. `effect-raft
 * learn` serves that page.
 *
 * The output goes to `apps/learn/site`, and any static web host can serve it.
 */
import * as path from "node:path"
import { buildLearn } from "./site.ts"

await buildLearn(path.resolve(import.meta.dirname, "../../apps/learn/site"))
