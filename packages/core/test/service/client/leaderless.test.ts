/**
 * Without a leader, requests wait at the node for the next leader, at most for an election timeout, so that
 * clients are served again as early as possible.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { ClientAnswer, ClientRequest } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { addressOf, clientTest, type TallyCluster } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const propose: ClientRequest = { _tag: "Propose", id: 1, command: encodeText("x") }
const query: ClientRequest = {
  _tag: "Query",
  id: 2,
  consistency: "linearizable",
  query: Tally.internals.machine.query.encode({ _tag: "Count" })
}

/** Sends requests to a node, and collects the answers. */
const sendTo = (cluster: TallyCluster, nodeId: NodeId, requests: ReadonlyArray<ClientRequest>) => {
  const answers: Array<ClientAnswer> = []
  const connection = cluster.node(nodeId)["~clientService"].accept({
    machineName: cluster.hosted(nodeId).machine.name,
    answer: (answer) => void answers.push(answer)
  })
  connection.take(requests)
  return answers
}

/** The followers in the order of their ids, in which they become candidates. */
const followersOf = (cluster: TallyCluster, leader: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]

clientTest("a client's commands succeed as soon as there is a new leader", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    for (let count = 1; count <= 5; count++) {
      const leader = yield* cluster.awaitLeader()
      // All clients know three nodes, and differ in the one that they try first.
      const clients = yield* Effect.forEach([0, 1, 2], (turn) =>
        remote.client({
          endpoints: [...cluster.nodeIds.slice(turn), ...cluster.nodeIds.slice(0, turn)].map(addressOf)
        })
      )
      yield* cluster.drive(
        Effect.forEach(clients, (client) => client.Append({ text: "before" }), { discard: true })
      )
      yield* remote.kill(leader)
      yield* cluster.drive(
        Effect.forEach(clients, (client) => client.Append({ text: "after" }), {
          concurrency: 3,
          discard: true
        }),
        { within: "10 millis" }
      )
      yield* remote.start(leader)
    }
  })
)

clientTest(
  "a removed node refuses waiting requests, because it will not learn of the next leader",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const leave = cluster.node(leader).changeMembership({ _tag: "Remove", nodeId: leader })
      yield* cluster.drive(leave)
      yield* cluster.until("it has stepped down", () => cluster.state(leader).role._tag === "Follower")
      const answers = sendTo(cluster, leader, [propose, query])
      yield* cluster.until("both are refused", () => answers.length === 2, { within: "10 millis" })
      assert.deepStrictEqual(
        answers.map((answer) => answer._tag === "Failed" && answer.reason._tag),
        ["NoLeader", "NoLeader"]
      )
    })
)

clientTest(
  "requests that arrive without a leader are executed by the next leader",
  { size: 3 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [successor, other] = followersOf(cluster, leader)
      yield* remote.kill(leader)
      const [atSuccessor, atOther] = [
        sendTo(cluster, successor, [propose, query]),
        sendTo(cluster, other, [propose, query])
      ]
      yield* cluster.until("all are answered", () => atSuccessor.length + atOther.length === 4, {
        within: "100 millis"
      })
      assert.strictEqual(yield* cluster.awaitLeader(), successor)
      assert.sameMembers(
        atSuccessor.map(({ _tag }) => _tag),
        ["Done", "Done"]
      )
      for (const answer of atOther) {
        // A follower can have its reads confirmed as soon as it knows the leader.
        if (answer.id === query.id) assert.strictEqual(answer._tag, "Done")
        else assert.strictEqual(answer._tag === "Failed" ? answer.leaderAt : undefined, addressOf(successor))
      }
    })
)

clientTest(
  "requests without a leader fail after an election timeout, without an effect",
  { size: 3, config: { electionTimeoutMillis: 200 } },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [survivor, other] = followersOf(cluster, leader)
      yield* remote.kill(other)
      yield* remote.kill(leader)
      yield* cluster.advance("50 millis")
      const answers = sendTo(cluster, survivor, [propose, query])
      yield* cluster.advance("190 millis")
      assert.deepStrictEqual(answers, [])
      yield* cluster.advance("20 millis")
      assert.deepStrictEqual(
        answers.map((answer) => [answer.id, answer._tag === "Failed" && answer.reason._tag]),
        [
          [1, "NotLeader"],
          [2, "NotLeader"]
        ]
      )
    })
)

if (includesSlow)
  clientTest(
    "while one of three nodes is left, errors say that there is no leader, not that the others do not answer",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [survivor, other] = followersOf(cluster, leader)
        const client = yield* remote.client({ timeout: 5000 })
        yield* cluster.drive(client.Append({ text: "before" }))
        yield* remote.kill(other)
        yield* remote.kill(leader)
        const calls = [
          client.Append({ text: "after" }),
          client.Count(),
          Stream.runDrain(client.channel.subscribe({ request: () => new Uint8Array(0) }))
        ]
        for (const call of calls) {
          const { message } = yield* cluster.drive(Effect.flip(call), { within: "30 seconds" })
          assert.include(message, `${addressOf(survivor)} answers, but knows of no leader`)
          assert.include(message, "a majority of the members must be up and connected")
        }
      })
  )

clientTest("a node that stops refuses its waiting requests", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [survivor, other] = followersOf(cluster, leader)
    yield* remote.kill(other)
    yield* remote.kill(leader)
    yield* cluster.advance("50 millis")
    const answers = sendTo(cluster, survivor, [propose, query])
    assert.deepStrictEqual(answers, [])
    yield* cluster.stop(survivor)
    assert.sameMembers(
      answers.map(({ _tag }) => _tag),
      ["Failed", "Failed"]
    )
  })
)
