/**
 * Tests that a remote client finds and follows the leader, repeats only the calls that are safe to repeat,
 * and ends every call. An _endpoint_ is an address at which the client looks for a node. These clients have
 * no sessions, so they can't repeat a command that may have been applied.
 *
 * The clients and the nodes are real, but the networks, disks and clock are simulated. The state machine is
 * `Tally`: `Append` adds a text, and it and `Count` both return the number of texts. `cluster.drive` advances
 * the clock until a call ends, so a call that is not driven must end without waiting for a timer. `remote`
 * creates clients, and controls which nodes they can reach.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as RemoteChannel from "../../../src/internal/service/client/RemoteChannel.ts"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import { ClusterId } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import {
  addressOf,
  clientTest,
  type RemoteAccess,
  type TallyCluster,
  whileLeaderCrashes
} from "../../support/ClientTest.ts"

/** The other two nodes of a cluster of three. */
const others = (cluster: TallyCluster, nodeId: NodeId) =>
  cluster.nodeIds.filter((other) => other !== nodeId) as [NodeId, NodeId]

/** Advances the clock until a call ends, if need be beyond the client's timeout, and returns its `Result`. */
const resultOf = <A, E>(cluster: TallyCluster, call: Effect.Effect<A, E>) =>
  cluster.drive(Effect.result(call), { within: "30 seconds" })

/** The error of a call. The test fails if the call has succeeded. */
const errorOf = <A, E>(result: Result.Result<A, E>): E =>
  Result.isFailure(result) ? result.failure : assert.fail("the call has succeeded")

/** Breaks all connections of clients to a node, and returns how many there were. */
const breakConnectionsTo = (remote: RemoteAccess, nodeId: NodeId) =>
  remote.clientNetwork.cut(addressOf(nodeId))

/** Breaks a node's connections to clients. From then on, its handshakes claim this `clusterId`. */
const fakeClusterId = Effect.fnUntraced(function* (
  cluster: TallyCluster,
  remote: RemoteAccess,
  { nodeId, clusterId }: { readonly nodeId: NodeId; readonly clusterId: ClusterId | null }
) {
  const clientService = cluster.node(nodeId)["~clientService"]
  yield* remote.close(nodeId)
  yield* remote.clientNetwork.listen(addressOf(nodeId), {
    ...clientService,
    handshake: () => ({ ...clientService.handshake(), clusterId })
  })
})

describe("finding the leader", () => {
  clientTest("a client finds the leader from any one endpoint", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const [at, nodeId] of cluster.nodeIds.entries()) {
        const client = yield* remote.client({ endpoints: [addressOf(nodeId)] })
        assert.strictEqual(yield* cluster.drive(client.Append({ text: `from ${nodeId}` })), at + 1)
        assert.strictEqual(yield* cluster.drive(client.Count()), at + 1)
      }
      // All three clients are connected to the leader.
      assert.strictEqual(breakConnectionsTo(remote, leader), 3)
    })
  )

  clientTest(
    "a client that knows only a follower continues after losing its connection to the leader, and soon returns there",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = others(cluster, leader)
        const client = yield* remote.client({ endpoints: [addressOf(follower)] })
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "before" })), 1)
        assert.strictEqual(breakConnectionsTo(remote, leader), 1)
        assert.deepStrictEqual(yield* resultOf(cluster, client.Append({ text: "after" })), Result.succeed(2))

        // The follower has forwarded that command. After at most a second, the next call makes the client
        // dial the leader again (see `LeaderSearch`).
        yield* cluster.advance("1 second")
        yield* cluster.drive(client.Append({ text: "later" }))
        yield* cluster.advance("10 millis")
        assert.strictEqual(breakConnectionsTo(remote, leader), 1)
      })
  )

  clientTest(
    "a command that is sent before the first election succeeds after it",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const client = yield* remote.client()
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "early" })), 1)
      })
  )

  clientTest("a client skips endpoints without a node", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client({ endpoints: ["nowhere", "elsewhere", addressOf(leader)] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" })), 1)
    })
  )

  clientTest(
    "a client continues with the next leader when the leader crashes",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const client = yield* remote.client()
        yield* cluster.drive(client.Append({ text: "before" }))
        yield* remote.kill(leader)
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "after" })), 2)
        assert.notStrictEqual(yield* cluster.awaitLeader(), leader)
      })
  )

  clientTest(
    "commands succeed through a follower if the leader is closed to clients, also with failFast or an idempotency key",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = others(cluster, leader)
        yield* remote.close(leader)
        const client = yield* remote.client({ endpoints: [addressOf(follower)], timeout: 1000 })
        const idempotencyKey = crypto.randomUUID()
        assert.strictEqual(yield* client.Append({ text: "x" }, { failFast: true, idempotencyKey }), 1)
        // The same key gets the first reply again, and appends nothing.
        assert.strictEqual(yield* client.Append({ text: "x" }, { idempotencyKey }), 1)
        assert.strictEqual(yield* client.Append({ text: "x" }), 2)
      })
  )

  clientTest(
    "a client reaches the leader at one of its own endpoints if the leader's advertised address is unreachable",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = others(cluster, leader)
        yield* remote.close(leader)
        // As with a container's published port, the leader is reachable at an address that its peers don't
        // know.
        yield* remote.clientNetwork.listen("published", cluster.node(leader)["~clientService"])
        const client = yield* remote.client({ endpoints: [addressOf(follower), "published"] })
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" })), 1)
        assert.strictEqual(remote.clientNetwork.cut("published"), 1, "the client was connected there")
      })
  )
})

describe("calls without an answer", () => {
  clientTest(
    "no command is applied twice when the leader is killed during many calls",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const client = yield* remote.client()
        // This makes 200 calls with the texts "0" to "199", and kills the leader in the middle of them.
        const outcomes = yield* whileLeaderCrashes(cluster, remote, (text) => client.Append({ text }))
        const count = yield* cluster.drive(client.Count())
        const nextLeader = yield* cluster.awaitLeader()
        const applied = yield* cluster.read((state) => state, nextLeader)
        assert.strictEqual(applied.length, count)

        for (const [at, outcome] of outcomes.entries()) {
          const timesApplied = applied.filter((command) => command === `${at}`).length
          if (Result.isSuccess(outcome)) assert.strictEqual(timesApplied, 1)
          else {
            assert.strictEqual(outcome.failure.reason._tag, "OutcomeUnknown")
            assert.isAtMost(timesApplied, 1)
          }
        }
        // Only the calls that were in flight during the crash may fail. Allow for a quarter of the 200.
        assert.isAtLeast(outcomes.filter(Result.isSuccess).length, 150)
      })
  )

  clientTest(
    "when a connection breaks before the answers arrive, a command has an unknown outcome, and a query is repeated",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const [nodeId] = cluster.nodeIds as [NodeId]
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        yield* cluster.drive(client.Append({ text: "first" }))

        const command = yield* Effect.forkChild(Effect.result(client.Append({ text: "second" })), {
          startImmediately: true
        })
        const query = yield* Effect.forkChild(Effect.result(client.Count()), {
          startImmediately: true
        })
        // Both requests were sent, and neither answer has arrived.
        assert.strictEqual(breakConnectionsTo(remote, nodeId), 1)

        const commandError = errorOf(yield* cluster.drive(Fiber.join(command)))
        assert.strictEqual(commandError.reason._tag, "OutcomeUnknown")
        assert.strictEqual(commandError.outcome, "unknown")
        assert.isTrue(Result.isSuccess(yield* cluster.drive(Fiber.join(query))))
      })
  )

  clientTest(
    "a call fails after its timeout, and says whether it may have taken effect",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const client = yield* remote.client({ timeout: 1000 })
        yield* cluster.drive(client.Append({ text: "x" }))

        // The leader receives this command, but has no majority to commit it.
        for (const follower of others(cluster, leader)) yield* remote.kill(follower)
        const sent = yield* resultOf(cluster, client.Append({ text: "sent" }))
        assert.strictEqual(errorOf(sent).outcome, "unknown")

        // No node is left to receive this one.
        yield* remote.kill(leader)
        const unsent = yield* resultOf(cluster, client.Append({ text: "unsent" }))
        assert.strictEqual(errorOf(unsent).reason._tag, "Unreachable")
        assert.strictEqual(errorOf(unsent).outcome, "none")
      })
  )
})

describe("the wrong cluster or state machine", () => {
  clientTest("a call fails immediately if all nodes refuse the client", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client({ clusterName: "another" })
      const refused = yield* Effect.result(client.Append({ text: "x" }))
      assert.include(errorOf(refused).message, "belongs to cluster test")
    })
  )

  clientTest(
    "a client of another state machine is refused, and its command is not applied",
    { size: 3 },
    (cluster, { clientNetwork }) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* RemoteChannel.make("app/Stock", {
          endpoints: cluster.nodeIds.map(addressOf),
          clusterName: "test"
        }).pipe(Effect.provideService(RaftClientTransport, clientNetwork.transport))
        const { message } = yield* cluster.drive(Effect.flip(client.sendCommand(encodeText("x"))))
        assert.include(message, "runs the state machine test/Tally, but the client expects app/Stock")
        assert.include(message, "Set the client's groupId")
        // The next text is the first in the list, so the refused one was not applied.
        assert.strictEqual(yield* cluster.at().Append({ text: "y" }), 1)
      })
  )

  clientTest(
    "a client does not continue at a node of another cluster that has taken over the address",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const nodeId = yield* cluster.awaitLeader()
        const client = yield* remote.client()
        yield* cluster.drive(client.Append({ text: "x" }))

        // The same address now answers with the id of another cluster.
        const otherClusterId = ClusterId.make("d".repeat(32))
        yield* fakeClusterId(cluster, remote, { nodeId, clusterId: otherClusterId })
        const { message } = errorOf(yield* resultOf(cluster, client.Append({ text: "y" })))
        assert.include(message, `belongs to cluster ${otherClusterId}, but the client expects cluster`)
        // The next text is the second in the list, so "y" was not applied.
        assert.strictEqual(yield* cluster.at().Append({ text: "z" }), 2)
      })
  )

  // Such a node could create a different cluster while the client is connected to it.
  clientTest("a client does not use a node that belongs to no cluster yet", { size: 1 }, (cluster, remote) =>
    Effect.gen(function* () {
      const nodeId = yield* cluster.awaitLeader()
      yield* fakeClusterId(cluster, remote, { nodeId, clusterId: null })
      const client = yield* remote.client()
      const { message } = errorOf(yield* resultOf(cluster, client.Append({ text: "y" })))
      assert.include(message, "does not belong to a cluster yet")
    })
  )
})

describe("limits on concurrent calls", () => {
  clientTest("calls beyond maxCalls fail immediately, without an effect", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const maxCalls = 10
      const client = yield* remote.client({ maxCalls })
      yield* cluster.drive(client.Append({ text: "x" }))

      // Without a majority, ten calls stay pending, and the eleventh exceeds the limit.
      for (const follower of others(cluster, leader)) yield* remote.kill(follower)
      const calls = yield* Effect.forEach(Array.from({ length: maxCalls }), () =>
        Effect.forkChild(client.Append({ text: "y" }), { startImmediately: true })
      )
      const refused = yield* Effect.result(client.Append({ text: "z" }))
      assert.strictEqual(errorOf(refused).reason._tag, "Overloaded")
      assert.strictEqual(errorOf(refused).outcome, "none")
      assert.strictEqual(client.channel.pendingCalls(), maxCalls)

      // Interrupted calls no longer count towards the limit.
      for (const call of calls) yield* Fiber.interrupt(call)
      assert.strictEqual(client.channel.pendingCalls(), 0)
    })
  )

  clientTest(
    "a client sends no more requests at a time than the node accepts",
    { size: 1, config: { maxClientRequests: 4 } },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        // The node refuses requests beyond its limit, so all 20 succeed only if the client holds them back.
        const counts = yield* cluster.drive(
          Effect.forEach(Array.from({ length: 20 }), () => client.Append({ text: "x" }), {
            concurrency: "unbounded"
          })
        )
        assert.deepStrictEqual(
          counts,
          Array.from({ length: 20 }, (_, i) => i + 1)
        )
      })
  )
})

describe("queries at an isolated node", () => {
  clientTest("an isolated follower answers stale queries", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = others(cluster, leader)
      const writer = yield* remote.client()
      yield* cluster.drive(writer.Append({ text: "x" }))
      // The first entry that it applies is the leader's no-op.
      yield* cluster.until("the follower has applied it", () => cluster.applied(follower).length > 1)
      const reader = yield* remote.client({ endpoints: [addressOf(follower)], queryAt: "any" })
      cluster.network.isolate(follower)
      assert.strictEqual(yield* cluster.drive(reader.Count(undefined, { consistency: "stale" })), 1)
    })
  )

  clientTest("a deposed leader answers no linearizable query", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const deposed = yield* cluster.awaitLeader()
      const reader = yield* remote.client({
        endpoints: [addressOf(deposed)],
        queryAt: "any",
        timeout: 2000
      })
      assert.strictEqual(yield* cluster.drive(reader.Count()), 0)

      // The reader can still reach the old leader, which misses a write at the new one.
      cluster.network.isolate(deposed)
      yield* cluster.awaitLeader({ among: others(cluster, deposed) })
      const writer = yield* remote.client({ endpoints: others(cluster, deposed).map(addressOf) })
      yield* cluster.drive(writer.Append({ text: "x" }))
      assert.isTrue(Result.isFailure(yield* resultOf(cluster, reader.Count())))
    })
  )
})
