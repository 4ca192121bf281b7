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
    const error = yield* Effect.flip(seats.Hold({ id: "a1", user: "bob" }))
    assert.strictEqual(error._tag, "SeatTaken")

    yield* TestClock.adjust("1 minute")
    yield* seats.Hold({ id: "a1", user: "bob" }) // now it succeeds
  }).pipe(Effect.provide(SeatsV0.layerMemory))
)

it.effect("a hold survives a crash of the leader", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(SeatsV0)
    const seats = cluster.client(SeatsV0)
    yield* seats.Hold({ id: "a1", user: "ann" })

    const leader = yield* cluster.awaitLeader()
    yield* cluster.kill(leader)

    yield* seats.Buy({ id: "a1", user: "ann" })
    assert.deepInclude(yield* seats.Get({ id: "a1" }), { user: "ann", isSold: true })
  })
)
