/** The text trace of a test cluster. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as RaftTest from "../../src/RaftTest.ts"

class Counter extends StateMachine.Service<Counter>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (count) => ({ state: count + 1 }) } }
}) {}

it.effect("a trace has a line for each message and decision, and none of a node after its crash", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "1" })
    yield* cluster.client(Counter).Increment()
    yield* cluster.kill("n3")
    yield* cluster.advance("1 second")
    const lines = cluster.trace()
    for (const pattern of [
      /^ +\d+\.\d{3} n\d {3}Leader {7}term 1 {3}vote n\d {2}commit 0 {4}last 1 {4}RoleChanged from=Candidate leader=n\d$/,
      />> n\d AppendEntries term=1 .*blocks=\[2\.\.2@1\]/,
      /<< n\d AppendEntriesAccepted term=1 matchIndex=2/,
      /Proposed entries=\[\d+B\]$/,
      /Applied index=2 term=1 kind=Session$/
    ])
      assert.isTrue(
        lines.some((line) => pattern.test(line)),
        String(pattern)
      )
    assert.include(
      lines.findLast((line) => line.slice(13, 15) === "n3"),
      "Crashed"
    )
  })
)

it.effect("no trace is recorded if it is disabled", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 1, trace: false })
    yield* cluster.client(Counter).Increment()
    assert.isEmpty(cluster.trace())
  })
)
