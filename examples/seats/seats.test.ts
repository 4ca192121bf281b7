import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { SeatsV0 } from "./SeatsV0.ts"

it.effect("a hold expires after ten minutes", () =>
  Effect.gen(function* () {
    const seats = yield* SeatsV0
    yield* seats.Hold({ id: "a1", user: "ann" })
    yield* TestClock.adjust("9 minutes")
    assert.strictEqual((yield* Effect.flip(seats.Hold({ id: "a1", user: "bob" })))._tag, "SeatTaken")
    yield* TestClock.adjust("1 minute")
    yield* seats.Hold({ id: "a1", user: "bob" })
  }).pipe(Effect.provide(SeatsV0.layerMemory))
)

it.effect("a hold survives a crash of the leader", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(SeatsV0)
    yield* cluster.client(SeatsV0).Hold({ id: "a1", user: "ann" })
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.client(SeatsV0).Buy({ id: "a1", user: "ann" })
    assert.deepInclude(yield* cluster.client(SeatsV0).Get({ id: "a1" }), { user: "ann", isSold: true })
  })
)
