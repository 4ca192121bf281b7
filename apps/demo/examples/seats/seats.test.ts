import { Effect, HashMap } from "effect"
import { TestClock } from "effect/testing"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Seats } from "./Seats.ts"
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
    yield* cluster.client.Hold({ id: "a1", user: "ann" })
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.client.Buy({ id: "a1", user: "ann" })
    assert.deepInclude(yield* cluster.client.Get({ id: "a1" }), { user: "ann", isSold: true })
  })
)

it.effect("no seat is sold twice under random faults", () =>
  RaftTest.simulate(
    SeatsV0,
    {
      next: ({ client, dice }) => ({
        _tag: dice.oneOf(["Hold", "Buy"] as const),
        id: dice.oneOf(["a1", "a2"]),
        user: `user ${client}`
      }),
      invariant: ({ seats }) => HashMap.size(seats) <= 2,
      check: (history) => {
        const sales = history.filter(
          ({ input, outcome }) =>
            "_tag" in input && input._tag === "Buy" && outcome._tag === "Ok" && !outcome.output.isError
        )
        return sales.length <= 2 ? undefined : `${sales.length} sales of 2 seats`
      }
    },
    { runs: 10 }
  )
)

it.effect("a rolling upgrade keeps the sales", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { startWith: SeatsV0 })
    yield* cluster.client.Hold({ id: "a1", user: "ann" })
    yield* cluster.client.Buy({ id: "a1", user: "ann" })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Seats)
    assert.strictEqual(yield* cluster.client.Refund({ id: "a1" }), 1)
  })
)
