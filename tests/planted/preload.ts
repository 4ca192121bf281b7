/**
 * Plants a bug (see README.md) into a real program of this workspace, such as `effect-raft chaos`, and into
 * the Node.js processes that it starts, which inherit its environment:
 *
 * ```sh
 * PLANTED_BUG="the bug's name" NODE_OPTIONS=--import=$PWD/tests/planted/preload.ts …
 * ```
 */
import { registerHooks } from "node:module"
import * as PlantedModules from "./PlantedModules.ts"

const { PLANTED_BUG: bugName } = process.env

PlantedModules.install()

// Only the entry point needs the bug's name in its address. `PlantedModules` passes it on to the imports.
registerHooks({
  resolve: (specifier, context, nextResolve) => {
    const resolved = nextResolve(specifier, context)
    const isEntryPoint = context.parentURL === undefined
    const isInWorkspace = resolved.url.startsWith(PlantedModules.repositoryUrl)
    return isEntryPoint && isInWorkspace && bugName !== undefined
      ? { ...resolved, url: PlantedModules.withBug(resolved.url, bugName) }
      : resolved
  }
})
