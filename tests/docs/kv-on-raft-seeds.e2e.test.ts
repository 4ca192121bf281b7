/** The example kv-on-raft under random faults, and with the bugs that its tutorial plants. */
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { simulate } from "../../examples/kv-on-raft/Simulation.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"

const files = ["KvServer", "Clerk", "Simulation", "explain"].map((name) => `examples/kv-on-raft/${name}.ts`)

/** Simulates a copy of the example, in which a piece of the server's text is replaced. */
const plant = Effect.fnUntraced(function* (runs: number, text: string, replacement: string) {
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

it.effect(
  "the history is linearizable for 200 seeds, with lost messages, restarts and installed snapshots",
  () =>
    Effect.gen(function* () {
      const runs = scaled(200)
      const { counters, operations } = yield* simulate({ runs })
      assert.isAbove(operations - counters.unknownOutcomes, 100 * runs)
      for (const seen of [
        "snapshotsInstalled",
        "pagesRead",
        "snapshotsCompared",
        "recoveries",
        "depositions"
      ] as const)
        assert.isAbove(counters[seen], runs / 2, seen)
    }),
  600_000
)

Command.scenario(
  "without the detection of duplicates, the tutorial's steps lead to a write that is applied twice",
  () =>
    Effect.gen(function* () {
      const { message, seed, start } = yield* plant(10, "if (isApplied(write)) return\n", "")
      assert.match(
        message,
        /^History: Not linearizable[^]*to reproduce it, add the options { seed: \d+, runs: 1 }/
      )
      const [, value] = /get → "[^"]*?(\[\d+\.\d+\])[^"]*\1/.exec(message) ?? assert.fail(message)
      const explaining = yield* start("explain.ts", `${seed}`, value!)
      assert.strictEqual(yield* explaining.ended, 0)
      assert.include(explaining.stdout(), "the reply is lost")
      assert.isAbove(new Set(explaining.stdout().match(/Applied index=\d+/g)).size, 1)
    })
)

for (const [what, text, replacement, expected] of [
  ["whose Get does not wait for its index", "yield* awaitApplied(readIndex)\n", "", /^History: /],
  ["that does not notice a replaced write", "if (!isApplied(write)) return yield* ", "", /^History: /],
  [
    "that forgets the numbers of a snapshot",
    "lastSequences = new Map(state.lastSequences)",
    "",
    /^Divergence: /
  ],
  ["whose apply loop throws", "values.set(", 'throw Error("a bug of ours"); (', /^App: .*a bug of ours/]
] as const)
  Command.scenario(
    `the simulation refuses a server ${what}`,
    () => Effect.map(plant(100, text, replacement), ({ message }) => assert.match(message, expected)),
    600_000
  )
