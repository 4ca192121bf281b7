#!/usr/bin/env node
/**
 * The entry point of the `effect-raft` CLI. It checks the version of Node.js, prepares the process, and only
 * then loads the actual program, `Program.ts`.
 *
 * The static imports of this file must work on an old Node.js. Otherwise its user would see an obscure error
 * from a module that fails to load, instead of the message that names the required version.
 */
import * as NodeModule from "node:module"
import * as NodePath from "node:path"
import * as MemorySettings from "./MemorySettings.ts"
import * as NodeVersion from "./NodeVersion.ts"

/**
 * How long after the start the compile cache is saved. The program should have loaded its modules by then.
 */
const flushCacheAfterMillis = 5_000

/** Enables Node's cache of compiled modules, which saves CPU time at later starts. */
const enableCompileCache = (): void => {
  // By default the cache is in the temporary directory, where every user of this host can write. So we keep
  // it with the program. In the sources, that is the package's directory, above `src`. A bundle uses its own
  // directory, and writes nothing outside it.
  const runsFromSources = import.meta.filename.endsWith(".ts")
  const root = runsFromSources ? ".." : "."
  const directory = NodePath.join(import.meta.dirname, root, "node_modules/.cache/compiled")
  // A portable cache is not tied to a user id, so an image's users can read the one that its build has
  // filled.
  NodeModule.enableCompileCache({ directory, portable: true })
  // Node.js saves the cache when the process exits. But a server may only ever be ended by `kill -9`, and
  // would then never save it.
  setTimeout(() => NodeModule.flushCompileCache(), flushCacheAfterMillis).unref()
}

const versionProblem = NodeVersion.check(process.versions)
if (versionProblem === undefined) {
  // Without a listener, SIGUSR1 opens a debugger that every local user can reach (see `Signals.ts`). The
  // listener is added here, so that this can't happen while the program's modules are loading either.
  process.on("SIGUSR1", () => undefined)
  if (process.argv[2] === "serve") MemorySettings.apply()
  enableCompileCache()
  // The bundle is CommonJS, which has no top-level `await`.
  void import("./Program.ts").then(({ run }) => run())
} else {
  process.stderr.write(`effect-raft: ${versionProblem}\n`)
  process.exitCode = 1
}
