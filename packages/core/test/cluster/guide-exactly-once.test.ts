/**
 * The examples of docs/guides/client.md. Its code blocks are
 * copied from this file, and the last test compares them.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    }
  }
}) {}

// guide: use
import * as Effect from "effect/Effect"

const countTwice = Effect.gen(function* () {
  const counter = yield* Counter
  // Each is applied once, also if the leader crashes.
  yield* counter.Increment({ by: 2 })
  return yield* counter.Increment({ by: 2 })
})
// guide: end

// guide: expired
const countOnce = Effect.gen(function* () {
  const counter = yield* Counter
  const before = yield* counter.state()
  return yield* counter.Increment({ by: 2 }).pipe(
    Effect.catchReason("RaftError", "SessionExpired", (expired) =>
      // There is no other client here, so the state shows whether the command was applied.
      expired.outcome === "unknown" ? counter.state() : Effect.succeed(before)
    )
  )
})
// guide: end

import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { readFileSync } from "node:fs"

it.effect("the examples do what the guide says", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "guide" })
    const run = Effect.provideService(Counter, cluster.client(Counter))
    assert.strictEqual(yield* run(countTwice), 4)
    assert.strictEqual(yield* run(countOnce), 6)
  })
)

it("the code blocks of the guide are those of this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const regions = Array.from(
    file.matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm),
    ([, code]) => code
  )
  const guide = readFileSync(new URL("../../../../docs/guides/client.md", import.meta.url), "utf8")
  const shown = Array.from(guide.matchAll(/(?<!-->\n)^```ts\n([^]*?)^```/gm), ([, code]) => code)
  assert.deepStrictEqual(shown, regions)
})
