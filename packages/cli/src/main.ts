#!/usr/bin/env node
/**
 * The entry point of `effect-raft`. It checks the runtime before it loads anything that needs a newer one.
 * The compile cache saves a third of the CPU time at startup.
 */
import * as NodeModule from "node:module"
import * as NodePath from "node:path"
import * as NodeVersion from "./NodeVersion.ts"

const error = NodeVersion.check(process.versions)
if (error === undefined) {
  // Before the modules load, because until then SIGUSR1 would open a debugger: see Signals.ts.
  process.on("SIGUSR1", () => undefined)
  // Not in the default, the temporary directory, because every user of this machine can write there. A bundle
  // writes nothing outside its directory.
  const root = import.meta.filename.endsWith(".ts") ? ".." : "."
  NodeModule.enableCompileCache(NodePath.join(import.meta.dirname, root, "node_modules/.cache/compiled"))
  // Node writes the cache when the process exits, but the process of a cluster's node may always end by kill
  // -9.
  setTimeout(() => NodeModule.flushCompileCache(), 5_000).unref()
  // Not `await`, because the bundle is CommonJS.
  void import("./Program.ts").then(({ run }) => run())
} else {
  process.stderr.write(`effect-raft: ${error}\n`)
  process.exitCode = 1
}
