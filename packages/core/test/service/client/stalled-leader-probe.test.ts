/**
 * Tests a remote client whose node has _stalled_: it accepts requests, but answers none. After the stall
 * timeout, the client asks another node whether there is a different leader, and moves to that leader (see
 * `StalledLeaderProbe.ts`). Calls that it has already sent keep waiting for the stalled node, unless they
 * belong to a session.
 *
 * The cluster and the client are real, and run on virtual time (see `ClientTest.ts`). In most tests the
 * stalled node is a fake, which is the client's first endpoint. A first call that never gets an answer makes
 * the client notice the stall.
 *
 * The state machine is `Tally`. Its command `Append` returns the number of texts so far, as does its query
 * `Count`.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type {
  AcceptOptions,
  ClientRequest,
  ServerHandshake
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { NotLeader } from "../../../src/RaftError.ts"
import { addressOf, clientTest, type TallyCluster } from "../../support/ClientTest.ts"
import { openSession } from "../../support/LocalSessions.ts"

/** Somewhat longer than the client's default `stallTimeout` of 300 ms. */
const longerThanStallTimeout = "400 millis"

/**
 * A fake node that claims to belong to the cluster, accepts all clients, and then sends nothing. Its id is
 * not that of any real node, so these report their leader as a different one.
 */
const frozenNodeOf = (cluster: TallyCluster) => ({
  handshake: (): ServerHandshake => ({
    ...cluster.node(cluster.nodeIds[0]!)["~clientService"].handshake(),
    nodeId: "n0",
    leaderAt: null
  }),
  accept: () => ({ take: () => undefined, resume: () => undefined, end: () => undefined })
})

/** Like `frozenNodeOf`, but `refuseAll` makes the node answer all its requests so far with `NotLeader`. */
const lateRefusingNodeOf = (cluster: TallyCluster) => {
  const refusals: Array<() => void> = []
  const accept = ({ answer }: AcceptOptions) => ({
    take: (requests: ReadonlyArray<ClientRequest>) => {
      const reason = new NotLeader({ leader: null })
      for (const { id } of requests)
        refusals.push(() => answer({ _tag: "Failed", id, reason, leaderAt: null }))
    },
    resume: () => undefined,
    end: () => undefined
  })
  const refuseAll = () => {
    for (const refuse of refusals) refuse()
  }
  return { service: { ...frozenNodeOf(cluster), accept }, refuseAll }
}

/**
 * Wraps a real node's service for clients, to count its connections and the requests that arrive over them.
 */
const countingNodeOf = (cluster: TallyCluster, nodeId: NodeId) => {
  const real = cluster.node(nodeId)["~clientService"]
  const counts = { connections: 0, requests: 0 }
  const accept: typeof real.accept = (options) => {
    counts.connections += 1
    const connection = real.accept(options)
    return {
      ...connection,
      take: (requests) => {
        counts.requests += requests.length
        connection.take(requests)
      }
    }
  }
  return { service: { ...real, accept }, counts }
}

/** Wraps a real node's service for clients, to drop its answers while `control.isFrozen` is set. */
const freezableNodeOf = (cluster: TallyCluster, nodeId: NodeId) => {
  const real = cluster.node(nodeId)["~clientService"]
  const control = { isFrozen: false }
  const accept: typeof real.accept = (options) =>
    real.accept({
      ...options,
      answer: (answer) => {
        if (!control.isFrozen) options.answer(answer)
      }
    })
  return { service: { ...real, accept }, control }
}

describe("moving to the leader", () => {
  clientTest(
    "a session's command that the stalled leader has not answered goes to the new leader, and is applied once",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const oldLeader = yield* cluster.awaitLeader()
        const others = cluster.nodeIds.filter((nodeId) => nodeId !== oldLeader)
        const { control, service } = freezableNodeOf(cluster, oldLeader)
        yield* remote.clientNetwork.listen("old", service)
        const client = yield* remote.client({ endpoints: ["old", ...others.map(addressOf)] })
        const session = yield* cluster.drive(openSession(client.channel))
        assert.strictEqual(yield* cluster.drive(session.append("answered")), 1)

        // The old leader applies the command, but its answer is dropped.
        control.isFrozen = true
        const pending = yield* Effect.forkScoped(session.append("unanswered"))
        yield* cluster.advance("10 millis")
        yield* cluster.drive(cluster.raftNode(oldLeader).transferLeadership({ to: others[0]! }))

        assert.strictEqual(yield* cluster.drive(Fiber.join(pending), { within: longerThanStallTimeout }), 2)
        assert.strictEqual(yield* cluster.drive(client.Count()), 2)
      })
  )

  clientTest(
    "a client leaves a node that does not answer if another node is the leader",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        yield* remote.clientNetwork.listen("frozen", frozenNodeOf(cluster))
        const client = yield* remote.client({ endpoints: ["frozen", ...cluster.nodeIds.map(addressOf)] })
        yield* Effect.forkScoped(client.Append({ text: "lost" }))
        yield* cluster.advance(longerThanStallTimeout)
        const count = yield* cluster.drive(client.Append({ text: "x" }), { within: "50 millis" })
        assert.strictEqual(count, 1)
      })
  )

  clientTest(
    "a client that has left a stalled node for the leader connects to the leader only once",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = countingNodeOf(cluster, yield* cluster.awaitLeader())
        yield* remote.clientNetwork.listen("frozen", frozenNodeOf(cluster))
        yield* remote.clientNetwork.listen("leader", leader.service)
        const client = yield* remote.client({ endpoints: ["frozen", "leader"] })
        yield* Effect.forkScoped(client.Append({ text: "lost" }))
        yield* cluster.advance(longerThanStallTimeout)
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" }), { within: "50 millis" }), 1)
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" }), { within: "50 millis" }), 2)
        // The connection over which the client asked for the leader carries all its calls, even after a
        // pause.
        yield* cluster.advance("1 second")
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "z" })), 3)
        assert.strictEqual(leader.counts.connections, 1)
      })
  )

  clientTest(
    "a client repeats a request at the leader if the stalled node that it has left refuses it later",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { refuseAll, service } = lateRefusingNodeOf(cluster)
        yield* remote.clientNetwork.listen("silent", service)
        const client = yield* remote.client({ endpoints: ["silent", addressOf(leader)] })

        // "x" is stuck at the fake node. The client moves to the leader, which applies "y" first.
        const refused = yield* Effect.forkScoped(client.Append({ text: "x" }))
        yield* cluster.advance(longerThanStallTimeout)
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 1)

        // The refusal shows that "x" had no effect, so the client sends it to the leader.
        refuseAll()
        yield* cluster.until("the refused call is served", () => refused.pollUnsafe() !== undefined)
        assert.deepStrictEqual(refused.pollUnsafe(), Exit.succeed(2))
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "z" })), 3)
      })
  )

  clientTest(
    "a client that has left a stalled node reconnects if its connection to the leader breaks",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* remote.clientNetwork.listen("frozen", frozenNodeOf(cluster))
        yield* remote.clientNetwork.listen("leader", cluster.node(leader)["~clientService"])
        const client = yield* remote.client({ endpoints: ["frozen", "leader", addressOf(leader)] })
        yield* Effect.forkScoped(client.Append({ text: "lost" }))
        yield* cluster.advance(longerThanStallTimeout)
        yield* cluster.drive(client.Append({ text: "x" }))
        const brokenConnections = remote.clientNetwork.cut("leader")
        assert.strictEqual(brokenConnections, 1)
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 2)
      })
  )

  clientTest(
    "a client stays connected to a slow leader while the other nodes report the same leader",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { counts, service } = countingNodeOf(cluster, leader)
        yield* remote.clientNetwork.listen(addressOf(leader), service)
        const client = yield* remote.client({ endpoints: cluster.nodeIds.map(addressOf), stallTimeout: 50 })
        yield* cluster.drive(client.Append({ text: "x" }))

        // Without its followers, the leader commits nothing. The 300 ms are far more than the client's stall
        // timeout, but less than the election timeout, after which the leader would step down.
        const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        for (const follower of followers) cluster.network.cut({ from: leader, to: follower })
        const slow = yield* Effect.forkScoped(client.Append({ text: "y" }))
        yield* cluster.advance("300 millis")
        assert.isUndefined(slow.pollUnsafe())
        cluster.network.heal()
        yield* cluster.until("it is answered", () => slow.pollUnsafe() !== undefined)
        assert.strictEqual(yield* cluster.awaitLeader(), leader)
        assert.deepStrictEqual(slow.pollUnsafe(), Exit.succeed(2))

        // The next call still uses the first connection.
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "z" })), 3)
        assert.deepStrictEqual(counts, { connections: 1, requests: 3 })
      })
  )
})

describe("queries that wait for a stalled node", () => {
  clientTest(
    "a query on which a node has stalled is not retried at another node, but later queries are answered",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        yield* remote.clientNetwork.listen("frozen", frozenNodeOf(cluster))
        // The client's second endpoint is the leader in one round, and a follower in the other.
        for (const other of [leader, follower!]) {
          const client = yield* remote.client({ endpoints: ["frozen", addressOf(other)] })
          const stalled = yield* Effect.forkScoped(Effect.flip(client.Count()))
          yield* cluster.advance(longerThanStallTimeout)
          assert.strictEqual(yield* cluster.drive(client.Count(), { within: "50 millis" }), 0)
          assert.isUndefined(stalled.pollUnsafe())
          // The transport gives up on the silent node. The query may be what blocks that node, and would then
          // block the next one too, so it fails.
          remote.clientNetwork.cut("frozen", { isSilent: true })
          assert.strictEqual((yield* cluster.drive(Fiber.join(stalled))).reason._tag, "QueryStalled")
        }
      })
  )

  clientTest(
    "a query goes to another node if its node closes the connection",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* remote.clientNetwork.listen("frozen", frozenNodeOf(cluster))
        const client = yield* remote.client({ endpoints: ["frozen", addressOf(leader)] })
        const query = yield* Effect.forkScoped(client.Count())
        yield* cluster.advance("20 millis")
        remote.clientNetwork.cut("frozen")
        assert.strictEqual(yield* cluster.drive(Fiber.join(query)), 0)
      })
  )

  clientTest(
    "when its node falls silent, a live query reconnects if it has had an answer, and otherwise fails with QueryStalled",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const { control, service } = freezableNodeOf(cluster, yield* cluster.awaitLeader())
        yield* remote.clientNetwork.listen("node", service)
        const client = yield* remote.client({ endpoints: ["node"] })

        // One live query gets its first answer before the node freezes, and the other gets none.
        const answered = yield* Effect.forkScoped(Stream.runCollect(Stream.take(client.Count.changes(), 2)))
        yield* cluster.advance("50 millis")
        control.isFrozen = true
        const stalled = yield* Effect.forkScoped(
          Effect.flip(Stream.runHead(client.Times.changes({ text: "x" })))
        )
        yield* cluster.advance("50 millis")
        control.isFrozen = false

        // The transport gives up on the connection. Only the first live query continues on a new one.
        remote.clientNetwork.cut("node", { isSilent: true })
        yield* cluster.drive(client.Append({ text: "x" }))
        assert.deepStrictEqual(yield* cluster.drive(Fiber.join(answered)), [0, 1])
        assert.strictEqual((yield* cluster.drive(Fiber.join(stalled))).reason._tag, "QueryStalled")
      })
  )
})
