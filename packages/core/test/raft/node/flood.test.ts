/** A flood of requests does not keep a node from its heartbeats. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Event } from "../../../src/internal/raft/consensus/Event.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"

/** The events of all turns of each node. */
const recordTurns = () => {
  const turns: Array<{ readonly nodeId: NodeId; readonly events: ReadonlyArray<Event> }> = []
  return {
    observe: (nodeId: NodeId) => ({
      onTurn: ({ events }: { readonly events: ReadonlyArray<Event> }) => void turns.push({ nodeId, events })
    }),
    of: (nodeId: NodeId) => turns.filter((turn) => turn.nodeId === nodeId).map(({ events }) => events),
    clear: () => void turns.splice(0)
  }
}

const full = recordTurns()

clusterTest(
  "an event behind a full mailbox is handled first, in the next turn",
  {
    size: 3,
    observe: full.observe,
    trace: false,
    config: { maxQueuedRequests: 2048, maxClientRequests: 1024 }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const { currentTerm } = cluster.state(leader)
      const { config } = cluster.local(leader).running
      yield* cluster.advance("1 second")
      full.clear()
      const command = encodeText("x")
      const clientService = cluster.node(leader)["~clientService"]
      const answers: Array<string> = []
      // In one step, so that the actor cannot run in between.
      for (let sent = 0; sent < config.maxQueuedRequests; sent += config.maxClientRequests) {
        const connection = clientService.accept({
          machineName: clientService.handshake().machineNames[0]!,
          answer: ({ _tag }) => void answers.push(_tag)
        })
        connection.take(
          Array.from({ length: config.maxClientRequests }, (_, id) => ({ _tag: "Propose", id, command }))
        )
      }
      yield* cluster.kill(follower)
      yield* cluster.until("all are answered", () => answers.length === config.maxQueuedRequests)

      const [first] = full.of(leader)
      assert.deepStrictEqual(
        first!.map(({ _tag }) => _tag),
        ["PeerLost", "Proposed"]
      )
      assert.deepStrictEqual(new Set(answers), new Set(["Done"]))
      assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
    })
)

const busy = recordTurns()

serviceClusterTest(
  "callers that repeat a refused request at once do not keep the event loop from sockets and timers",
  { size: 3, observe: busy.observe, trace: false },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const refused = Effect.flip(cluster.local(follower).start(Uint8Array.of(1)))
      const caller = yield* Effect.forkChild(Effect.forever(refused, { disableYield: true }))
      busy.clear()
      const eventLoopTurns = 20
      for (let at = 0; at < eventLoopTurns; at++) yield* Effect.yieldNow
      yield* Fiber.interrupt(caller)
      assert.isAbove(busy.of(follower).length, 0)
      assert.isAtMost(busy.of(follower).length, eventLoopTurns)
    })
)
