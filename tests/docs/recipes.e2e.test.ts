/** The command of examples/recipes/README.md. `tests/faults` kills the nodes of these recipes. */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, startExample, temporaryDirectory } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

scenario("one command starts three nodes whose leader takes turns, and Ctrl-C stops all of them", () =>
  Effect.gen(function* () {
    const portsFrom = (base: number) => [1, 2, 3, 11, 12, 13].map((at) => base + at)
    const base = yield* Ports.reserve(portsFrom)
    const cluster = yield* startExample(yield* temporaryDirectory, "examples/recipes/cluster.ts", [
      "ticks",
      `${base}`
    ])
    yield* Effect.ensuring(cluster.waitForOutput(/turn 2 of n\d/), Shell.kill([cluster], "SIGINT"))
    expect(yield* Ports.taken(portsFrom(base))).toEqual([])
  })
)
