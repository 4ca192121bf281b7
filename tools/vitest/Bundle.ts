/**
 * A global setup for Vitest, which bundles the `effect-raft` CLI into a temporary directory once, before the
 * tests of a project. The tests start the CLI hundreds of times, and from the sources each start would take
 * seconds.
 *
 * `tests/support/Command.ts` finds the bundle through the environment variable `TEST_BUNDLE`.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"

/** Builds the bundle, and returns the teardown that removes it. */
export default function setup(): () => void {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "effect-raft-bundle-"))
  execFileSync(process.execPath, [path.resolve(import.meta.dirname, "../build/bundle.ts"), directory])
  process.env["TEST_BUNDLE"] = path.join(directory, "effect-raft")
  return () => fs.rmSync(directory, { recursive: true })
}
