import { StateMachine } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Schema } from "effect"

class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
}) {}

it.effect("the majority continues during a partition", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, config: { electionTimeout: "1 second" } })
    const leader = yield* cluster.awaitLeader()

    yield* cluster.isolate(leader)
    yield* cluster.client(Counter).Add({ by: 1 })
    assert.strictEqual(cluster.stateOf(Counter, leader), 0)

    yield* cluster.heal
    yield* cluster.until("the old leader has caught up", () => cluster.stateOf(Counter, leader) === 1)
  })
)
