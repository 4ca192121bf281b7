import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Seats } from "./Seats.ts"

it.effect("a node that restarts restores the seats from its snapshot", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { size: 3, config: { snapshotEveryEntries: 5 } })
    // Sell seats 0 to 19, which is enough commands for several snapshots.
    for (let seat = 0; seat < 20; seat++) yield* cluster.client(Seats).Buy({ seat })

    yield* cluster.kill("n1")
    yield* cluster.start("n1")

    assert.isTrue(yield* cluster.at(Seats, "n1").IsSold({ seat: 0 }))
    assert.isFalse(yield* cluster.at(Seats, "n1").IsSold({ seat: 20 }))
  })
)
