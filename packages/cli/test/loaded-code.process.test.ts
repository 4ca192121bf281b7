/**
 * A command such as `effect-raft get` spends most of its CPU time on loading code, and scripts run it in
 * loops. These tests count the bytes of the bundle that each such command loads, so that a careless import
 * can't bring in the code of a node, which is over 600 KB.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"

/** Preloaded into the CLI. At the exit, it prints the total size of the files that were loaded. */
const reporter = `
  import { statSync } from "node:fs"
  import { createRequire } from "node:module"
  process.on("exit", () => {
    const files = Object.keys(createRequire(process.execPath).cache)
    console.error(files.reduce((bytes, file) => bytes + statSync(file).size, 0))
  })`

const options = { program: Command.bundle, preload: `data:text/javascript,${encodeURIComponent(reporter)}` }

/** Each limit is about a tenth above what the largest of its commands loads. */
const cases = [
  { commands: ["get", "put", "delete", "watch"], maxKilobytes: 1_950 },
  { commands: ["status", "member", "machine", "schedule", "call", "sql"], maxKilobytes: 1_650 }
]

for (const { commands, maxKilobytes } of cases)
  for (const command of commands)
    Command.scenario(`${command} loads at most ${maxKilobytes} KB of code`, () =>
      Effect.gen(function* () {
        // A command's help needs no cluster, and loads the same modules as the command itself.
        const { stderr } = yield* Command.run([command, "--help"], "", options)
        const kilobytes = Number(stderr) / 1000

        // Effect alone is larger than this, so a lower count would mean that the reporter has missed files.
        expect(kilobytes).toBeGreaterThan(500)
        expect(kilobytes).toBeLessThanOrEqual(maxKilobytes)
      })
    )
