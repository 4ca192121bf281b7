/** A retry of a workflow takes one command for each failed child, and one for the workflow. */
import { fromReason, Overloaded } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { layer, RaftWorkflows } from "../../src/RaftWorkflows.ts"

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
