/**
 * Plants a bug into a process and the processes that it starts: with PLANTED_BUG="…", and the path of this
 * file in NODE_OPTIONS=--import=…
 */
import { registerHooks } from "node:module"
import * as PlantedModules from "./PlantedModules.ts"

const { PLANTED_BUG: bug } = process.env

PlantedModules.install()
registerHooks({
  resolve: (specifier, context, nextResolve) => {
    const resolved = nextResolve(specifier, context)
    const isProgram = context.parentURL === undefined && resolved.url.startsWith(PlantedModules.workspace)
    return isProgram && bug !== undefined
      ? { ...resolved, url: PlantedModules.withBug(resolved.url, bug) }
      : resolved
  }
})
