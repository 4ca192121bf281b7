/**
 * Bundles the `effect-raft` command once for all process tests, which start it hundreds of times: from the
 * sources each start takes seconds.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"

export default function setup(): () => void {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "effect-raft-bundle-"))
  execFileSync(process.execPath, [path.resolve(import.meta.dirname, "../build/bundle.ts"), directory])
  process.env["TEST_BUNDLE"] = path.join(directory, "effect-raft")
  return () => fs.rmSync(directory, { recursive: true })
}
