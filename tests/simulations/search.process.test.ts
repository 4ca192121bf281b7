/** Tests the search of `pnpm seeds` with the made-up simulations of `faulty-runner.ts`. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestConsole from "effect/testing/TestConsole"
import * as Search from "./Search.ts"

const defaults = {
  program: new URL("faulty-runner.ts", import.meta.url),
  firstSeed: 1,
  maxRuns: 5,
  maxSeconds: Infinity,
  workers: 1,
  timeoutSeconds: 60
}

it.live.each([
  { name: "fails", expected: /Safety: broken\nthe trace/ },
  { name: "leaks", expected: /Safety: broken\nThe run depends on more than its seed.*no failure/ },
  { name: "dies", expected: /Crash: .* SIGKILL/ }
])("a run that $name is reported, and the other simulations continue", ({ expected, name }) =>
  Effect.gen(function* () {
    const simulations = [
      { name, shares: 1 },
      { name: "passes", shares: 1 }
    ]
    const [faulty, passing] = yield* Search.search({ ...defaults, simulations })
    assert.deepInclude(faulty, { runs: 3, failedSeeds: [3] })
    assert.deepInclude(passing, { runs: 5, failedSeeds: [] })
    const output = (yield* TestConsole.logLines).join("\n")
    assert.include(output, `FAILED: pnpm seeds ${name} --seed 3 --runs 1`)
    assert.match(output, expected)
  }).pipe(Effect.provide(TestConsole.layer))
)

it.live("a run that loops without yielding is ended and reported", () =>
  Effect.gen(function* () {
    const simulations = [{ name: "loops", shares: 1 }]
    yield* Search.search({ ...defaults, simulations, firstSeed: 3, timeoutSeconds: 1 })
    assert.match((yield* TestConsole.logLines).join("\n"), /--seed 3 --runs 1\nHang: /)
  }).pipe(Effect.provide(TestConsole.layer))
)

it.live("a search with no limit on its runs ends when its time is up", () =>
  Effect.gen(function* () {
    const simulations = [{ name: "passes", shares: 1 }]
    const [tally] = yield* Search.search({ ...defaults, simulations, maxRuns: Infinity, maxSeconds: 1 })
    assert.isAbove(tally!.runs, 0)
    assert.isEmpty(tally!.failedSeeds)
  })
)
