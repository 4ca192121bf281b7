/**
 * A node that accepts requests and does not answer: its clients learn from the other nodes which one is the
 * leader, and connect to it.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { ServerHandshake } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { NotLeader } from "../../../src/RaftError.ts"
import { addressOf, clientTest, type TallyCluster } from "../../support/ClientTest.ts"

/** A node of the cluster that accepts all clients, and then sends nothing. */
const frozenIn = (cluster: TallyCluster) => ({
  handshake: (): ServerHandshake => ({
    ...cluster.node(cluster.nodeIds[0]!)["~clientService"].handshake(),
    nodeId: "n0",
    leaderAt: null
  }),
  accept: () => ({ take: () => undefined, resume: () => undefined, end: () => undefined })
})

clientTest(
  "a client leaves a node that does not answer if another node is the leader",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      yield* remote.clientNetwork.listen("frozen", frozenIn(cluster))
      const client = yield* remote.client({ endpoints: ["frozen", ...cluster.nodeIds.map(addressOf)] })
      yield* Effect.forkScoped(client.Append({ text: "lost" }))
      yield* cluster.advance("400 millis")
      const count = yield* cluster.drive(client.Append({ text: "x" }), { within: "50 millis" })
      assert.strictEqual(count, 1)
    })
)

clientTest(
  "a client that has left such a node for the leader stays connected to the leader",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
      let admitted = 0
      yield* remote.clientNetwork.listen("frozen", frozenIn(cluster))
      yield* remote.clientNetwork.listen("leader", {
        ...clientService,
        accept: (visitor) => {
          admitted += 1
          return clientService.accept(visitor)
        }
      })
      const client = yield* remote.client({ endpoints: ["frozen", "leader"] })
      yield* Effect.forkScoped(client.Append({ text: "lost" }))
      yield* cluster.advance("400 millis")
      for (const [at, command] of ["x", "y"].entries()) {
        assert.strictEqual(
          yield* cluster.drive(client.Append({ text: command }), { within: "50 millis" }),
          at + 1
        )
      }
      // It stays connected and asks no other node.
      yield* cluster.advance("1 second")
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "z" })), 3)
      assert.strictEqual(admitted, 1)
    })
)

clientTest(
  "a client repeats a request at the leader if a node that it has left refuses the request",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const refusals: Array<() => void> = []
      yield* remote.clientNetwork.listen("silent", {
        ...frozenIn(cluster),
        accept: ({ answer }) => ({
          take: (requests) =>
            requests.forEach(({ id }) =>
              refusals.push(() =>
                answer({ _tag: "Failed", id, reason: new NotLeader({ leader: null }), leaderAt: null })
              )
            ),
          resume: () => undefined,
          end: () => undefined
        })
      })
      const client = yield* remote.client({ endpoints: ["silent", addressOf(leader)] })
      const refused = yield* Effect.forkScoped(client.Append({ text: "x" }))
      yield* cluster.advance("400 millis")
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 1)
      for (const refuse of refusals) refuse()
      yield* cluster.until("the refused call is served", () => refused.pollUnsafe() !== undefined)
      assert.deepStrictEqual(refused.pollUnsafe(), Exit.succeed(2))
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "z" })), 3)
    })
)

clientTest(
  "a query on which a node has stalled goes to no other node, and later ones go to the leader",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      yield* remote.clientNetwork.listen("frozen", frozenIn(cluster))
      for (const other of [leader, follower!]) {
        const client = yield* remote.client({ endpoints: ["frozen", addressOf(other)] })
        const stalled = yield* Effect.forkScoped(Effect.flip(client.Count()))
        yield* cluster.advance("400 millis")
        assert.strictEqual(yield* cluster.drive(client.Count(), { within: "50 millis" }), 0)
        assert.isUndefined(stalled.pollUnsafe())
        remote.clientNetwork.cut("frozen", { isSilent: true })
        assert.strictEqual((yield* cluster.drive(Fiber.join(stalled))).reason._tag, "QueryStalled")
      }
    })
)

clientTest("a query goes to another node if its node closes the connection", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* remote.clientNetwork.listen("frozen", frozenIn(cluster))
    const client = yield* remote.client({ endpoints: ["frozen", addressOf(leader)] })
    const query = yield* Effect.forkScoped(client.Count())
    yield* cluster.advance("20 millis")
    remote.clientNetwork.cut("frozen")
    assert.strictEqual(yield* cluster.drive(Fiber.join(query)), 0)
  })
)

clientTest("a live query leaves a silent node only if that has answered it", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
    let isFrozen = false
    yield* remote.clientNetwork.listen("node", {
      ...clientService,
      accept: (visitor) =>
        clientService.accept({ ...visitor, answer: (answer) => isFrozen || visitor.answer(answer) })
    })
    const client = yield* remote.client({ endpoints: ["node"] })
    const answered = yield* Effect.forkScoped(Stream.runCollect(Stream.take(client.Count.changes(), 2)))
    yield* cluster.advance("50 millis")
    isFrozen = true
    const stalled = yield* Effect.forkScoped(Effect.flip(Stream.runHead(client.Times.changes({ text: "x" }))))
    yield* cluster.advance("50 millis")
    isFrozen = false
    remote.clientNetwork.cut("node", { isSilent: true })
    yield* cluster.drive(client.Append({ text: "x" }))
    assert.deepStrictEqual(yield* cluster.drive(Fiber.join(answered)), [0, 1])
    assert.strictEqual((yield* cluster.drive(Fiber.join(stalled))).reason._tag, "QueryStalled")
  })
)

clientTest("a client reconnects if its connection to the leader breaks", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* remote.clientNetwork.listen("frozen", frozenIn(cluster))
    yield* remote.clientNetwork.listen("leader", cluster.node(leader)["~clientService"])
    const client = yield* remote.client({ endpoints: ["frozen", "leader", addressOf(leader)] })
    yield* Effect.forkScoped(client.Append({ text: "lost" }))
    yield* cluster.advance("400 millis")
    yield* cluster.drive(client.Append({ text: "x" }))
    assert.strictEqual(remote.clientNetwork.cut("leader"), 1)
    assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 2)
  })
)

clientTest(
  "a client stays connected to a slow leader while the other nodes report the same leader",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client({ endpoints: cluster.nodeIds.map(addressOf), stallTimeout: 50 })
      yield* cluster.drive(client.Append({ text: "x" }))
      // Nothing can be committed until one of the two is back, which is sooner than the leader steps down.
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      for (const follower of followers) cluster.network.cut({ from: leader, to: follower })
      const slow = yield* Effect.forkScoped(client.Append({ text: "y" }))
      yield* cluster.advance("300 millis")
      assert.isUndefined(slow.pollUnsafe())
      cluster.network.heal()
      yield* cluster.until("it is answered", () => slow.pollUnsafe() !== undefined)
      assert.strictEqual(yield* cluster.awaitLeader(), leader)
    })
)
