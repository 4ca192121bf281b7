/** Other versions of Node from npm, each with a different SQLite. */
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import * as NodeOs from "node:os"
import { promisify } from "node:util"

/** The oldest Node that `@effect-raft/sqlite` supports, with SQLite 3.53.0. */
export const oldest = "24.16.0"
/** With SQLite 3.53.4. */
export const previous = "26.10.0"
export const current = process.versions.node

/** Returns the path of the binary, which npm keeps in its cache. */
export const install = (version: string): Effect.Effect<string> =>
  version === current
    ? Effect.succeed(process.execPath)
    : Effect.promise(async () => {
        const args = ["--yes", `node@${version}`, "--print", "process.execPath"]
        return (
          await promisify(NodeChildProcess.execFile)("npx", args, { cwd: NodeOs.tmpdir() })
        ).stdout.trim()
      })
