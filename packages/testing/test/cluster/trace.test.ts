/**
 * Tests the _trace_ of a test cluster: the lines of text in which it records what its nodes have done.
 *
 * A node's line has the virtual time, the node's id, its role, term, vote, commit index and last index, and
 * then an event or a message. `>> n2` marks a message to n2, and `<< n2` one from n2.
 */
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

/** The trace of a run in which three nodes apply one command, and n3 is killed a second before the end. */
const traceOfRun = Effect.gen(function* () {
  const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "1" })
  yield* cluster.client(Counter).Increment()
  yield* cluster.kill("n3")
  yield* cluster.advance("1 second")
  return cluster.trace()
})

/** The id of the node that a line is about. It follows the time, which takes 12 characters and a space. */
const nodeIdOf = (line: string) => line.slice(13, 15)

it.effect("a trace shows an election, and how an entry is proposed, replicated and applied", () =>
  Effect.gen(function* () {
    const lines = yield* traceOfRun
    const expectLine = (pattern: RegExp) =>
      assert.isTrue(
        lines.some((line) => pattern.test(line)),
        String(pattern)
      )

    // This pattern matches a whole line, so it also checks the widths of the columns.
    expectLine(
      /^ +\d+\.\d{3} n\d {3}Leader {7}term 1 {3}vote n\d {2}commit 0 {4}last 1 {4}RoleChanged from=Candidate leader=n\d$/
    )
    // Entry 1 is the leader's own, and entry 2 comes from the client's session. `2..2@1` means the entries
    // from 2 to 2, in term 1.
    expectLine(/>> n\d AppendEntries term=1 .*blocks=\[2\.\.2@1\]/)
    expectLine(/<< n\d AppendEntriesAccepted term=1 matchIndex=2/)
    // A proposal is shown as its size in bytes.
    expectLine(/Proposed entries=\[\d+B\]$/)
    expectLine(/Applied index=2 term=1 kind=Session$/)
  })
)

it.effect("the last line of a killed node says that it has crashed", () =>
  Effect.gen(function* () {
    const lines = yield* traceOfRun
    const lastLineOfN3 = lines.findLast((line) => nodeIdOf(line) === "n3")
    assert.include(lastLineOfN3, "Crashed")
  })
)

it.effect("no trace is recorded if it is disabled", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 1, trace: false })
    yield* cluster.client(Counter).Increment()
    assert.isEmpty(cluster.trace())
  })
)
