import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Counter } from "./Counter.ts"

it.effect("the majority continues without its leader", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3 })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.isolate(leader)
    assert.strictEqual(yield* cluster.client(Counter).Increment({ by: 2 }), 2)
    assert.strictEqual(cluster.stateOf(Counter, leader), 0)
    yield* cluster.heal
    yield* cluster.until("it has caught up", () => cluster.stateOf(Counter, leader) === 2)
  })
)
