/**
 * The examples of docs/guides/exactly-once.md and docs/guides/rolling-upgrade.md. The code blocks of the guides are
 * copied from this file, and the last test compares them.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

// guide: machine
class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  version: 1,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }, meta) => {
        // Version 1: a counter does not fall below 0.
        const next = meta.machineVersion >= 1 ? Math.max(0, total + by) : total + by
        return { state: next, success: next }
      }
    },
    // Callers get `VersionNotActive` until every member runs the new program.
    Double: { since: 1, apply: (total) => ({ state: total * 2 }) }
  },
  // Converts the state once, at the same entry on every node.
  upgrade: (total, { from }) => (from < 1 ? Math.max(0, total) : total)
}) {}
// guide: end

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

it.effect("the examples do what the guides say", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "guide" })
    const leader = yield* cluster.awaitLeader()
    const run = Effect.provideService(Counter, cluster.client)
    assert.strictEqual(yield* run(countTwice), 4)
    assert.strictEqual(yield* run(countOnce), 6)
    yield* cluster.advance("1 second")
    assert.strictEqual((yield* cluster.node(leader).status).machineVersion, 1)
    yield* cluster.client.Double()
    assert.strictEqual(yield* cluster.client.Increment({ by: -100 }), 0)
  })
)

it("the code blocks of the guides are those of this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const regions = Array.from(
    file.matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm),
    ([, code]) => code
  )
  const shownIn = (name: string) => {
    const guide = readFileSync(new URL(`../../../../docs/guides/${name}.md`, import.meta.url), "utf8")
    return Array.from(guide.matchAll(/^```ts\n([^]*?)^```/gm), ([, code]) => code)
  }
  assert.deepStrictEqual([...shownIn("rolling-upgrade"), ...shownIn("exactly-once")], regions)
})
