/** A leader that is stopped hands over to the next one while its clients are still connected. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import { RaftClientListener, RaftClientTransport } from "../../src/RaftClientTransport.ts"
import { clientAttribute } from "../../src/internal/service/server/ClientService.ts"
import * as MemoryClientTransport from "../../src/internal/service/ports/MemoryClientTransport.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { virtually } from "../cluster/ClusterTest.ts"
import { addressOf, makeClient } from "./ClientTest.ts"
import { Tally } from "./Tally.ts"

const seed = "a leader that is stopped"

it.effect("the commands of remote clients succeed while the leader is stopped", () =>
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
        (place) => Effect.forkChild(Effect.delay(Effect.result(client.Append({ text: `${place}` })), place))
      )
      yield* cluster.advance(50)
      yield* cluster.stop(leader)
      const results = yield* cluster.drive(Effect.forEach(calls, (call) => Fiber.join(call)))
      assert.deepStrictEqual(
        results.filter(Result.isFailure).map(({ failure }) => failure.message),
        []
      )
    })
  )
)
