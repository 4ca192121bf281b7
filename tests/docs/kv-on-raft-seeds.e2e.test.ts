/**
 * Simulates examples/kv-on-raft, the key-value service of docs/tutorials/build-a-service-on-raft.md, under
 * random faults. Each run of the simulation has its own seed.
 *
 * Each test _plants_ a bug: it edits a copy of the server's source, and expects the simulation to find the
 * bug. The tutorial asks its reader to do the same with the first two bugs. The unchanged example is the
 * simulation `kv-on-raft` of tests/simulations/Catalogue.ts.
 */
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import { RaftTest } from "@effect-raft/testing"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { simulate } from "../../examples/kv-on-raft/Simulation.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"

const files = ["KvServer", "Clerk", "Simulation", "explain"].map((name) => `examples/kv-on-raft/${name}.ts`)

const timeoutMillis = 600_000

/**
 * Simulates a copy of the example, in whose server `text` is replaced, and asserts that one of the runs
 * fails. Returns that run's message and seed, and a function that starts a program of the copy.
 */
const simulateWithBug = Effect.fnUntraced(function* (runs: number, text: string, replacement: string) {
  const { directory, start } = yield* Examples.install(files)
  const server = readFileSync(join(directory, "KvServer.ts"), "utf8")
  assert.include(server, text)
  writeFileSync(join(directory, "KvServer.ts"), server.replace(text, replacement))
  const url = pathToFileURL(join(directory, "Simulation.ts")).href
  const changed = yield* Effect.promise(() => import(url) as Promise<{ simulate: typeof simulate }>)
  const failed = yield* Effect.catchDefect(changed.simulate({ runs }), Effect.succeed)
  assert.instanceOf(failed, RaftTest.SimulationFailed, "no seed has found the bug")
  return { message: failed.message, seed: failed.report.seed, start }
})

Command.scenario(
  "without the detection of duplicates, the tutorial's steps lead to a write that is applied twice",
  () =>
    Effect.gen(function* () {
      const { message, seed, start } = yield* simulateWithBug(10, "if (isApplied(write)) return\n", "")
      assert.match(
        message,
        /^History: Not linearizable[^]*to reproduce it, add the options { seed: \d+, runs: 1 }/
      )

      // Each written value is unique, and looks like "[3.4]". Find one that a Get has returned twice.
      const getWithRepeatedValue = /get → "[^"]*?(\[\d+\.\d+\])[^"]*\1/
      const [, value] = getWithRepeatedValue.exec(message) ?? assert.fail(message)

      // explain.ts prints the trace of that write: a reply was lost, and it was applied at several indexes.
      const explain = yield* start("explain.ts", `${seed}`, value!)
      assert.strictEqual(yield* explain.ended, 0)
      assert.include(explain.stdout(), "the reply is lost")
      const appliedIndexes = new Set(explain.stdout().match(/Applied index=\d+/g))
      assert.isAbove(appliedIndexes.size, 1)
    })
)

/**
 * The message of a failed run begins with the check that has failed: "History" for linearizability,
 * "Divergence" for snapshots that differ, and "App" for a failure of the server itself.
 */
const plantedBugs = [
  {
    what: "whose Get does not wait until its read index is applied",
    text: "yield* awaitApplied(readIndex)\n",
    replacement: "",
    expectedMessage: /^History: /
  },
  {
    what: "that acknowledges a write which a new leader has replaced",
    text: "if (!isApplied(write)) return yield* ",
    replacement: "",
    expectedMessage: /^History: /
  },
  {
    what: "that does not load the clients' sequence numbers from a snapshot",
    text: "lastSequences = new Map(state.lastSequences)",
    replacement: "",
    expectedMessage: /^Divergence: /
  },
  {
    what: "whose apply loop throws",
    text: "values.set(",
    // The final parenthesis takes the arguments of the replaced call, so that the file still parses.
    replacement: 'throw Error("a bug of ours"); (',
    expectedMessage: /^App: .*a bug of ours/
  }
]

for (const { expectedMessage, replacement, text, what } of plantedBugs)
  Command.scenario(
    `within 100 seeds, the simulation catches a server ${what}`,
    () =>
      Effect.gen(function* () {
        const { message } = yield* simulateWithBug(100, text, replacement)
        assert.match(message, expectedMessage)
      }),
    timeoutMillis
  )
