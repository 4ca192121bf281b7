import { Linearizability, RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { layer } from "./KvServer.ts"
import { runWithFaults, serverAt } from "./RandomFaults.ts"

it.effect("a write that is sent again after a snapshot and a power failure is applied once", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.makeService(layer({ snapshotEveryEntries: 1 }))
    const write = { op: "append", key: "k", value: "x", clientId: "ann", sequence: 1 } as const
    yield* cluster.drive(serverAt(cluster, yield* cluster.awaitLeader()).write(write))
    yield* cluster.advance("1 second")

    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)

    const server = serverAt(cluster, yield* cluster.awaitLeader())
    yield* cluster.drive(server.write(write))
    assert.strictEqual(yield* cluster.drive(server.get("k")), "x")
  })
)

it.effect.each(["1", "2"])("the history of seed %s is linearizable", (seed) =>
  Effect.gen(function* () {
    const { verdict } = yield* runWithFaults(layer({ snapshotEveryEntries: 10 }), seed)
    assert.strictEqual(verdict._tag, "Linearizable", Linearizability.render(Linearizability.KvModel, verdict))
  })
)
