/** A leader that is stopped hands over to the next one while its clients are still connected. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import {
  RaftClientListener,
  RaftClientTransport
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { clientAttribute } from "../../../src/internal/service/server/ClientService.ts"
import * as MemoryClientTransport from "../../../src/internal/service/ports/MemoryClientTransport.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { addressOf, makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const seed = "a leader that is stopped"

type Cluster = TestCluster.ClusterOf<typeof Tally>

/** A client sends a command every millisecond, and halfway through `disturb` happens to the leader. */
const expectNoFailure = (
  disturb: (cluster: Cluster, leader: NodeId) => Effect.Effect<unknown, unknown>,
  options?: { readonly failFast: true }
) =>
  virtually(
    seed,
    Effect.gen(function* () {
      const { listen, transport } = yield* MemoryClientTransport.make
      const cluster = yield* TestCluster.make(Tally, {
        size: 3,
        seed,
        // A command takes four milliseconds, so a few are always in progress.
        network: { ...LinkFaults.reliable, requestDelayMillis: [2, 2], replyDelayMillis: [2, 2] },
        attributesOf: (nodeId) => ({ [clientAttribute]: addressOf(nodeId) })
      }).pipe(
        Effect.provideService(RaftClientListener, {
          address: null,
          serve: (service) => listen(addressOf(service.handshake().nodeId), service)
        })
      )
      const leader = yield* cluster.awaitLeader()
      const client = yield* makeClient(Tally, {
        endpoints: cluster.nodeIds.map(addressOf),
        clusterName: "test"
      }).pipe(Effect.provideService(RaftClientTransport, transport))
      const calls = yield* Effect.forEach(
        Array.from({ length: 100 }, (_, place) => place),
        (place) =>
          Effect.forkChild(Effect.delay(Effect.result(client.Append({ text: `${place}` }, options)), place))
      )
      yield* cluster.advance(50)
      yield* disturb(cluster, leader)
      const results = yield* cluster.drive(Effect.forEach(calls, (call) => Fiber.join(call)))
      assert.deepStrictEqual(
        results.filter(Result.isFailure).map(({ failure }) => failure.message),
        []
      )
    })
  )

it.effect("the commands of remote clients succeed while the leader is stopped", () =>
  expectNoFailure((cluster, leader) => cluster.stop(leader))
)

it.effect("commands with failFast outlast a transfer of the leadership", () =>
  expectNoFailure((cluster, leader) => cluster.drive(cluster.raftNode(leader).transferLeadership()), {
    failFast: true
  })
)
