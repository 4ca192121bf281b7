/**
 * Tests that a flood of requests keeps a node neither from its other events nor from its sockets and timers.
 *
 * One fiber of a node, the _actor_, runs the Raft rules. Events and callers' requests wait for it in the
 * _mailbox_, and in each _turn_ it handles all that are waiting. The tests record these turns. The nodes are
 * real, and run on a simulated network and simulated disks, in virtual time.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Event } from "../../../src/internal/raft/consensus/Event.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"

/** Records the turns of all nodes. Pass its `observe` to the cluster. */
const makeTurnRecorder = () => {
  const turns: Array<{ readonly nodeId: NodeId; readonly events: ReadonlyArray<Event> }> = []
  return {
    observe: (nodeId: NodeId) => ({
      onTurn: ({ events }: { readonly events: ReadonlyArray<Event> }) => {
        turns.push({ nodeId, events })
      }
    }),
    /** The turns of a node since the last `clear`, each as the list of its events. */
    turnsOf: (nodeId: NodeId) => turns.filter((turn) => turn.nodeId === nodeId).map(({ events }) => events),
    clear: () => {
      turns.length = 0
    }
  }
}

const fullMailboxRecorder = makeTurnRecorder()

clusterTest(
  "a leader whose mailbox is full of requests handles a lost connection before them, in its next turn",
  {
    size: 3,
    observe: fullMailboxRecorder.observe,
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
      fullMailboxRecorder.clear()

      const command = encodeText("x")
      // The entry point for remote clients, which takes many requests in one synchronous call.
      const clientService = cluster.node(leader)["~clientService"]
      const answers: Array<string> = []
      // Fill the leader's mailbox without yielding, so that the actor cannot run in between. Each connection
      // may have only `maxClientRequests` pending, so that takes two of them.
      for (let sent = 0; sent < config.maxQueuedRequests; sent += config.maxClientRequests) {
        const connection = clientService.accept({
          machineName: clientService.handshake().machineNames[0]!,
          answer: ({ _tag }) => {
            answers.push(_tag)
          }
        })
        connection.take(
          Array.from({ length: config.maxClientRequests }, (_, id) => ({ _tag: "Propose", id, command }))
        )
      }

      // This puts the event `PeerLost` into the mailbox, behind all the requests.
      yield* cluster.kill(follower)
      yield* cluster.until("all are answered", () => answers.length === config.maxQueuedRequests)

      // The very next turn handles it, and before the requests, which form a single event `Proposed`.
      const [firstTurn] = fullMailboxRecorder.turnsOf(leader)
      assert.deepStrictEqual(
        firstTurn!.map(({ _tag }) => _tag),
        ["PeerLost", "Proposed"]
      )
      assert.deepStrictEqual(new Set(answers), new Set(["Done"]))
      assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
    })
)

const retryRecorder = makeTurnRecorder()

serviceClusterTest(
  "callers that repeat a refused request at once do not keep the event loop from sockets and timers",
  { size: 3, observe: retryRecorder.observe, trace: false },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      // A follower refuses every command, and this caller tries again without yielding voluntarily.
      const refusedCall = Effect.flip(cluster.local(follower).start(Uint8Array.of(1)))
      const caller = yield* Effect.forkChild(Effect.forever(refusedCall, { disableYield: true }))
      retryRecorder.clear()

      // Each `yieldNow` stands for one iteration of the event loop, in which sockets and timers would be
      // served.
      const eventLoopIterations = 20
      for (let count = 0; count < eventLoopIterations; count++) yield* Effect.yieldNow
      yield* Fiber.interrupt(caller)

      // More turns than iterations would mean that the actor has answered retries without yielding.
      const turnCount = retryRecorder.turnsOf(follower).length
      assert.isAbove(turnCount, 0)
      assert.isAtMost(turnCount, eventLoopIterations)
    })
)
