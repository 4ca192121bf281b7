import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { makeClerk } from "./Clerk.ts"
import { KvServer, layer } from "./KvServer.ts"

const failure = KvServer.use((server) => server.failure)

it.effect("an append whose replies are lost is applied once, even after a power failure", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.makeService(layer({ snapshotEveryEntries: 1 }), { failure })
    const network = cluster.client("ann")
    const servers = cluster.nodeIds.map((nodeId) => network.connect(KvServer, nodeId))
    const clerk = makeClerk("ann", servers)

    // Ann's requests arrive, but the replies don't, so her clerk keeps resending the append.
    for (const nodeId of cluster.nodeIds) yield* cluster.cut({ from: nodeId, to: "ann" })
    const appending = yield* Effect.forkChild(clerk.append("k", "x"))
    yield* cluster.advance("2 seconds")
    assert.isUndefined(appending.pollUnsafe(), "the append is still waiting for a reply")

    // The power fails. After the restart, the nodes must still recognize the append as a duplicate.
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
    yield* cluster.heal

    yield* cluster.drive(Fiber.join(appending))
    assert.strictEqual(yield* cluster.drive(clerk.get("k")), "x")
  })
)
