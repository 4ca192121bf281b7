/** A remote client finds and follows the leader, repeats only what is safe, and all its calls end. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as RemoteChannel from "../../../src/internal/service/client/RemoteChannel.ts"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import { ClusterId } from "../../../src/internal/raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { addressOf, clientTest, type TallyCluster, whileLeaderCrashes } from "../../support/ClientTest.ts"

const others = (cluster: TallyCluster, nodeId: NodeId) =>
  cluster.nodeIds.filter((other) => other !== nodeId) as [NodeId, NodeId]

/** The outcome of a call, driven to its end. */
const settle = <A, E>(cluster: TallyCluster, call: Effect.Effect<A, E>) =>
  cluster.drive(Effect.result(call), { within: "30 seconds" })

clientTest("a client finds the leader from any one endpoint", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    for (const [place, nodeId] of cluster.nodeIds.entries()) {
      const client = yield* remote.client({ endpoints: [addressOf(nodeId)] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text: `from ${nodeId}` })), place + 1)
      assert.strictEqual(yield* cluster.drive(client.Count()), place + 1)
    }
  })
)

clientTest(
  "a client that knows only a follower returns to the leader after it has lost its connection there",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client({ endpoints: [addressOf(others(cluster, leader)[0])] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "before" })), 1)
      assert.strictEqual(remote.clientNetwork.cut(addressOf(leader)), 1)
      assert.deepStrictEqual(yield* settle(cluster, client.Append({ text: "after" })), Result.succeed(2))
    })
)

clientTest("a client waits for the first leader", { size: 3 }, (cluster, remote) =>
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
  "no command is applied twice when the leader is killed during many calls",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const client = yield* remote.client()
      const outcomes = yield* whileLeaderCrashes(cluster, remote, (text) => client.Append({ text }))
      const all = yield* cluster.drive(client.Count())
      const next = yield* cluster.awaitLeader()
      const applied = yield* cluster.read((state) => state, next)
      assert.strictEqual(applied.length, all)
      for (const [i, outcome] of outcomes.entries()) {
        const times = applied.filter((command) => command === `${i}`).length
        if (Result.isSuccess(outcome)) assert.strictEqual(times, 1)
        else {
          assert.strictEqual(outcome.failure.reason._tag, "OutcomeUnknown")
          assert.isAtMost(times, 1)
        }
      }
      assert.isAtLeast(outcomes.filter(Result.isSuccess).length, 150)
    })
)

clientTest(
  "after a lost answer a command has an unknown outcome, and a query is repeated",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const [only] = cluster.nodeIds as [NodeId]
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
      assert.strictEqual(remote.clientNetwork.cut(addressOf(only)), 1)
      const proposed = yield* cluster.drive(Fiber.join(command))
      assert.isTrue(Result.isFailure(proposed) && proposed.failure.reason._tag === "OutcomeUnknown")
      assert.isTrue(Result.isFailure(proposed) && proposed.failure.outcome === "unknown")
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
      for (const follower of others(cluster, leader)) yield* remote.kill(follower)
      const sent = yield* settle(cluster, client.Append({ text: "sent" }))
      assert.isTrue(Result.isFailure(sent) && sent.failure.outcome === "unknown")
      yield* remote.kill(leader)
      const unsent = yield* settle(cluster, client.Append({ text: "unsent" }))
      assert.isTrue(Result.isFailure(unsent) && unsent.failure.reason._tag === "Unreachable")
      assert.isTrue(Result.isFailure(unsent) && unsent.failure.outcome === "none")
    })
)

clientTest(
  "commands work, also with failFast and with a key, if only a follower can be reached",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = others(cluster, leader)
      yield* remote.close(leader)
      const client = yield* remote.client({ endpoints: [addressOf(follower)], timeout: 1000 })
      const idempotencyKey = crypto.randomUUID()
      assert.strictEqual(yield* client.Append({ text: "x" }, { failFast: true, idempotencyKey }), 1)
      assert.strictEqual(yield* client.Append({ text: "x" }, { idempotencyKey }), 1)
      assert.strictEqual(yield* client.Append({ text: "x" }), 2)
    })
)

clientTest(
  "a client reaches the leader by its own endpoint if the address that other nodes give cannot be reached",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = others(cluster, leader)
      yield* remote.close(leader)
      yield* remote.clientNetwork.listen("published", cluster.node(leader)["~clientService"])
      const client = yield* remote.client({ endpoints: [addressOf(follower), "published"] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" })), 1)
    })
)

clientTest("a call fails immediately if all nodes refuse the client", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client({ clusterName: "another" })
    const refused = yield* Effect.result(client.Append({ text: "x" }))
    assert.isTrue(Result.isFailure(refused) && /belongs to cluster test/.test(refused.failure.message))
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
      assert.strictEqual(yield* cluster.at().Append({ text: "y" }), 1)
    })
)

clientTest(
  "a client does not continue at a node of another cluster that has taken over the address",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const nodeId = yield* cluster.awaitLeader()
      const clientService = cluster.node(nodeId)["~clientService"]
      const client = yield* remote.client()
      yield* cluster.drive(client.Append({ text: "x" }))
      yield* remote.close(nodeId)
      yield* remote.clientNetwork.listen(addressOf(nodeId), {
        ...clientService,
        handshake: () => ({ ...clientService.handshake(), clusterId: ClusterId.make("d".repeat(32)) })
      })
      const { message } = yield* cluster.drive(Effect.flip(client.Append({ text: "y" })), {
        within: "30 seconds"
      })
      assert.include(message, `belongs to cluster ${"d".repeat(32)}, but the client expects cluster`)
      assert.strictEqual(yield* cluster.at().Append({ text: "z" }), 2)
    })
)

clientTest(
  "a client does not use a node that belongs to no cluster yet, which may create another one",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const nodeId = yield* cluster.awaitLeader()
      const clientService = cluster.node(nodeId)["~clientService"]
      yield* remote.close(nodeId)
      yield* remote.clientNetwork.listen(addressOf(nodeId), {
        ...clientService,
        handshake: () => ({ ...clientService.handshake(), clusterId: null })
      })
      const client = yield* remote.client()
      const { message } = yield* cluster.drive(Effect.flip(client.Append({ text: "y" })), {
        within: "30 seconds"
      })
      assert.include(message, "does not belong to a cluster yet")
    })
)

clientTest("calls beyond maxCalls fail immediately, without an effect", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const client = yield* remote.client({ maxCalls: 10 })
    yield* cluster.drive(client.Append({ text: "x" }))
    for (const follower of others(cluster, leader)) yield* remote.kill(follower)
    const calls = yield* Effect.forEach(Array.from({ length: 10 }), () =>
      Effect.forkChild(client.Append({ text: "y" }), { startImmediately: true })
    )
    const refused = yield* Effect.result(client.Append({ text: "z" }))
    assert.isTrue(Result.isFailure(refused) && refused.failure.reason._tag === "Overloaded")
    assert.strictEqual(client.channel.pendingCalls(), 10)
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
      // The client respects the node's limit, so all of them succeed, four at a time.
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

clientTest("an isolated follower answers stale queries", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [follower] = others(cluster, leader)
    const writer = yield* remote.client()
    yield* cluster.drive(writer.Append({ text: "x" }))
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
    cluster.network.isolate(deposed)
    yield* cluster.awaitLeader({ among: others(cluster, deposed) })
    const writer = yield* remote.client({ endpoints: others(cluster, deposed).map(addressOf) })
    yield* cluster.drive(writer.Append({ text: "x" }))
    assert.isTrue(Result.isFailure(yield* settle(cluster, reader.Count())))
  })
)
