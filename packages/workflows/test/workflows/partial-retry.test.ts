/**
 * Tests which outcome `RaftWorkflows.retry` reports when it fails midway.
 *
 * A retry sends one command for each failed child, and then one for the workflow itself. If the first command
 * is refused, nothing has changed, and the error has the outcome "none". If a later one is refused, a part of
 * the retry has happened, so the outcome must be "unknown".
 *
 * The state machine is scripted: the workflow "parent" has two failed children, and one command is refused.
 */
import { fromReason, Overloaded } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { layer, RaftWorkflows } from "../../src/RaftWorkflows.ts"

/** The refusal of a command. Its own outcome is "none". */
const overloaded = fromReason(new Overloaded({ kind: "QueueTimeout", bound: "commandWaitMillis", limit: 1 }))

it.effect.each([
  { refused: "first child", outcome: "none" },
  { refused: "second child", outcome: "unknown" },
  { refused: "parent", outcome: "unknown" }
])("a retry whose command for the $refused is refused has the outcome $outcome", ({ outcome, refused }) => {
  const machine = Layer.effect(
    ClusterMachine,
    ClusterMachine.useSync((cluster): typeof cluster => ({
      ...cluster,
      // The type of a query method demands `changes`, which the test does not use.
      ChildrenToRetry: Object.assign(() => Effect.succeed(["first child", "second child"]), {
        changes: cluster.ChildrenToRetry.changes
      }),
      RetryWorkflow: ({ id }) => (id === refused ? Effect.fail(overloaded) : Effect.void)
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  return Effect.gen(function* () {
    const error = yield* Effect.flip((yield* RaftWorkflows).retry("parent"))
    assert.strictEqual<unknown>(error._tag === "RaftError" && error.outcome, outcome)
  }).pipe(Effect.provide(Layer.provide(layer, machine)))
})
