import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Seats } from "./Seats.ts"
import { SeatsV0 } from "./SeatsV0.ts"

it.effect("a rolling upgrade keeps a sale, which the new version can then refund", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { startWith: SeatsV0 })
    const seats = cluster.client(Seats)
    yield* seats.Hold({ id: "a1", user: "ann" })
    yield* seats.Buy({ id: "a1", user: "ann" })

    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Seats)
    assert.deepEqual(yield* seats.Get({ id: "a1" }), { user: "ann", isSold: true })

    yield* seats.Refund({ id: "a1" })
    assert.isUndefined(yield* seats.Get({ id: "a1" }))
  })
)
