import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { Club } from "./Club.ts"
import { ClubV0 } from "./ClubV0.ts"

it.effect("after the upgrade, the old features keep their cron and leave the new field alone", () =>
  Effect.gen(function* () {
    // Longer timeouts mean fewer heartbeats, so simulated minutes pass quickly.
    const cluster = yield* RaftTest.make(Club, { startWith: ClubV0, timeoutScale: 20 })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Club)

    const club = cluster.client(Club)
    yield* club.Announce({ notice: "Welcome" })
    yield* club.Join({ name: "ann" })

    // The cron bills Ann once a minute.
    yield* cluster.advance("2 minutes")
    assert.deepStrictEqual(yield* club.state(), { members: ["ann"], invoices: 2, notice: "Welcome" })
  })
)
