import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Autopilot from "@effect-raft/node/Autopilot"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"

class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

it.effect("the cluster grows when more members are declared", () =>
  Effect.gen(function* () {
    let declared = ["n1", "n2", "n3"]
    const addressesById = () => Object.fromEntries(declared.map((id) => [id, `memory:${id}`]))
    const source = Layer.succeed(Autopilot.MemberSource, { read: Effect.sync(addressesById) })
    // The spares, n4 and n5, are running, but are not members yet.
    const cluster = yield* RaftTest.make(Counter, { spares: 2, app: Autopilot.layer(RaftNode, { source }) })
    yield* cluster.client(Counter).Increment()

    declared = ["n1", "n2", "n3", "n4", "n5"]
    yield* cluster.advance("3 seconds")

    const { membership } = yield* cluster.node("n5").status
    assert.lengthOf(membership.voters, 5)
    assert.strictEqual(cluster.stateOf(Counter, "n5"), 1) // the increment from before n5 joined
  })
)
