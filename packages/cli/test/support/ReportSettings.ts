/**
 * A program for `memory-settings.process.test.ts`. It applies the memory settings as `serve` does, and prints
 * what it then runs with. Its argument, if any, is a descriptor whose contents it also prints.
 */
import { readFileSync } from "node:fs"
import * as MemorySettings from "../../src/MemorySettings.ts"

MemorySettings.apply()

const [descriptor] = process.argv.slice(2)
const report = {
  flags: process.execArgv,
  // Unlike `process.env`, this file keeps the variables with which the process was started.
  arenaLimit: /(?<=(^|\0)MALLOC_ARENA_MAX=)\d+/.exec(readFileSync("/proc/self/environ", "utf8"))?.[0],
  variablesOfChildren: Object.keys(process.env)
    .filter((name) => /MALLOC|NODE_OPTIONS/.test(name))
    .toSorted(),
  contents: descriptor === undefined ? undefined : readFileSync(Number(descriptor), "utf8")
}
process.stdout.write(JSON.stringify(report))
