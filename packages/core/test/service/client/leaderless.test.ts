/**
 * Tests the requests of remote clients while the cluster has no leader. A node holds such a request until
 * there is a new leader, for at most an election timeout, so that the client is served again as early as
 * possible (see `AwaitLeader.ts`).
 *
 * Nodes and clients are real, and run on virtual time (see `ClientTest.ts`). The followers notice at once
 * that their leader was killed, because their connections to it break. So an election begins without waiting
 * for the election timeout.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { ClientAnswer, ClientRequest } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { addressOf, clientTest, type RemoteAccess, type TallyCluster } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const propose: ClientRequest = { _tag: "Propose", id: 1, command: encodeText("x") }
const query: ClientRequest = {
  _tag: "Query",
  id: 2,
  consistency: "linearizable",
  query: Tally.internals.machine.query.encode({ _tag: "Count" })
}

/**
 * Hands requests to a node without a client, so that nothing retries them. The returned array grows as the
 * node answers.
 */
const sendTo = (cluster: TallyCluster, nodeId: NodeId, requests: ReadonlyArray<ClientRequest>) => {
  const answers: Array<ClientAnswer> = []
  const connection = cluster.node(nodeId)["~clientService"].accept({
    machineName: cluster.hosted(nodeId).machine.name,
    answer: (answer) => {
      answers.push(answer)
    }
  })
  connection.take(requests)
  return answers
}

/**
 * The followers in the order of their ids, which is the order in which they campaign when the leader crashes.
 */
const followersOf = (cluster: TallyCluster, leader: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]

/**
 * Kills the leader and a follower of three nodes, so that no election can succeed. Returns the third node.
 */
const killMajority = Effect.fnUntraced(function* (
  cluster: TallyCluster,
  remote: RemoteAccess,
  leader: NodeId
) {
  const [survivor, other] = followersOf(cluster, leader)
  yield* remote.kill(other)
  yield* remote.kill(leader)
  return survivor
})

/** The addresses of all nodes, rotated so that a client tries `nodeId` first. */
const endpointsStartingAt = ({ nodeIds }: TallyCluster, nodeId: NodeId) => {
  const position = nodeIds.indexOf(nodeId)
  return [...nodeIds.slice(position), ...nodeIds.slice(0, position)].map(addressOf)
}

/** The tag of the reason why a request has failed, or else the tag of the answer. */
const outcomeOf = (answer: ClientAnswer) => (answer._tag === "Failed" ? answer.reason._tag : answer._tag)

describe("when the remaining nodes elect a new leader", () => {
  clientTest(
    "after the leader is killed, commands succeed within 10 ms, whichever node a client tries first",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        for (let round = 1; round <= 5; round++) {
          const leader = yield* cluster.awaitLeader()
          const clients = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
            remote.client({ endpoints: endpointsStartingAt(cluster, nodeId) })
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
    "after an election, the winner executes its waiting requests, and a follower redirects its waiting command",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [successor, other] = followersOf(cluster, leader)
        yield* remote.kill(leader)
        const atSuccessor = sendTo(cluster, successor, [propose, query])
        const atOther = sendTo(cluster, other, [propose, query])
        yield* cluster.until("all are answered", () => atSuccessor.length + atOther.length === 4, {
          within: "100 millis"
        })
        assert.strictEqual(yield* cluster.awaitLeader(), successor)
        assert.sameMembers(
          atSuccessor.map(({ _tag }) => _tag),
          ["Done", "Done"]
        )
        const commandAtOther = atOther.find(({ id }) => id === propose.id)
        assert(commandAtOther?._tag === "Failed")
        assert.strictEqual(commandAtOther.leaderAt, addressOf(successor))
        // A follower can have its reads confirmed as soon as it knows the leader.
        const queryAtOther = atOther.find(({ id }) => id === query.id)
        assert.strictEqual(queryAtOther?._tag, "Done")
      })
  )

  clientTest(
    "a removed leader refuses requests at once, because it will not learn of the next leader",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const leave = cluster.node(leader).changeMembership({ _tag: "Remove", nodeId: leader })
        yield* cluster.drive(leave)
        yield* cluster.until("it has stepped down", () => cluster.state(leader).role._tag === "Follower")
        const answers = sendTo(cluster, leader, [propose, query])
        yield* cluster.until("both are refused", () => answers.length === 2, { within: "10 millis" })
        assert.deepStrictEqual(answers.map(outcomeOf), ["NoLeader", "NoLeader"])
      })
  )
})

describe("when no majority is left", () => {
  clientTest(
    "waiting requests fail with NotLeader if there is still no leader after an election timeout",
    { size: 3, config: { electionTimeoutMillis: 200 } },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const survivor = yield* killMajority(cluster, remote, leader)
        yield* cluster.advance("50 millis")
        const answers = sendTo(cluster, survivor, [propose, query])
        // Look 10 ms before the end of the election timeout, and 10 ms after it.
        yield* cluster.advance("190 millis")
        assert.deepStrictEqual(answers, [])
        yield* cluster.advance("20 millis")
        assert.deepStrictEqual(
          answers.map((answer) => [answer.id, outcomeOf(answer)]),
          [
            [propose.id, "NotLeader"],
            [query.id, "NotLeader"]
          ]
        )
      })
  )

  clientTest("a node that stops refuses its waiting requests", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const survivor = yield* killMajority(cluster, remote, leader)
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

  if (includesSlow)
    clientTest(
      "if only one of three nodes is up, errors say that there is no leader, not that the others do not answer",
      { size: 3 },
      (cluster, remote) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          const client = yield* remote.client({ timeout: 5000 })
          yield* cluster.drive(client.Append({ text: "before" }))
          const survivor = yield* killMajority(cluster, remote, leader)
          // A command, a query and a subscription.
          const calls = [
            client.Append({ text: "after" }),
            client.Count(),
            Stream.runDrain(client.channel.subscribe({ request: () => new Uint8Array(0) }))
          ]
          for (const call of calls) {
            const { message } = yield* cluster.drive(Effect.flip(call), { within: "30 seconds" })
            assert.include(message, `${addressOf(survivor)} answers, but knows of no leader`)
            assert.include(message, "a majority of the members must be up and connected")
            // This is how the in-memory transport describes a node that is down.
            assert.notInclude(message, "no node is listening there")
          }
        })
    )
})
