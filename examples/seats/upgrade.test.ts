import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Seats } from "./Seats.ts"
import { SeatsV0 } from "./SeatsV0.ts"

it.effect("a rolling upgrade keeps the sales", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { startWith: SeatsV0 })
    yield* cluster.client(Seats).Hold({ id: "a1", user: "ann" })
    yield* cluster.client(Seats).Buy({ id: "a1", user: "ann" })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Seats)
    yield* cluster.client(Seats).Refund({ id: "a1" })
    assert.isUndefined(yield* cluster.client(Seats).Get({ id: "a1" }))
  })
)
