/**
 * Tests the node's side of the client protocol (`ClientService.ts`): its limits, clients that disconnect or
 * don't read, invalid requests, and what a node tells clients about the leader.
 *
 * The nodes are real, and run on virtual time (see `ClientTest.ts`). Most tests use no client. They play the
 * listener, which hands the node batches of requests and collects its answers.
 *
 * The state machine is `Tally`, a list of texts. Its command `Append` returns the new length of the list, the
 * query `Count` returns the length, and `Times` counts one text.
 */
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type {
  ClientAnswer,
  ClientRequest,
  Capacity
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { Overloaded, specificOf } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { clientAttribute } from "../../../src/internal/service/server/ClientService.ts"
import { leaderOf } from "../../../src/internal/raft/consensus/NodeState.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Term } from "../../../src/internal/raft/model/Term.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { addressOf, clientTest, clientTestOf } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

/** The service under test, through which a listener talks to its node. */
const serviceOf = (cluster: Nodes, nodeId: NodeId) => cluster.local(nodeId).clientService

/**
 * Opens a connection to a node, as a listener does for a client. `take` hands the node a batch of requests,
 * and `answers` grows as it answers. The node asks `capacity` whether the listener can take the answer to a
 * query, and `resume` tells the node to ask again. `end` disconnects.
 */
const connect = (cluster: Nodes, nodeId: NodeId, capacity: () => Capacity = () => "Now") => {
  const answers: Array<ClientAnswer> = []
  const connection = serviceOf(cluster, nodeId).accept({
    machineName: cluster.hosted(nodeId).machine.name,
    capacity,
    answer: (answer) => {
      answers.push(answer)
    }
  })
  return {
    answers,
    take: (requests: ReadonlyArray<ClientRequest>) => connection.take(requests),
    resume: () => connection.resume(),
    end: () => connection.end()
  }
}

const appendCommand = encodeText("x")
const countQuery = Tally.internals.machine.query.encode({ _tag: "Count" })

const propose = (id: number): ClientRequest => ({ _tag: "Propose", id, command: appendCommand })
const query = (id: number): ClientRequest => ({
  _tag: "Query",
  id,
  consistency: "linearizable",
  query: countQuery
})

/** Wraps a command in the record with which a session sends it. The session's id is made up. */
const sessionCommand = (command: Uint8Array) =>
  SessionRecord.encode({
    _tag: "Command",
    session: { index: LogIndex.make(1), term: Term.make(1) },
    sequence: 1,
    acknowledgedBelow: 1,
    command
  })

/** For each answer, the id of its request and either "Done" or the reason of its failure. */
const outcomesOf = (answers: ReadonlyArray<ClientAnswer>) =>
  answers.map((answer) => [answer.id, answer._tag === "Failed" ? answer.reason._tag : "Done"])

describe("limits", () => {
  clientTest(
    "requests of a client beyond maxClientRequests fail immediately with Overloaded",
    { size: 3, config: { maxClientRequests: 4 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { answers, take } = connect(cluster, leader)
        take([propose(1), query(2), propose(3), query(4), propose(5), query(6)])
        assert.deepStrictEqual(outcomesOf(answers), [
          [5, "Overloaded"],
          [6, "Overloaded"]
        ])
        yield* cluster.until("the first four are answered too", () => answers.length === 6)
        take([query(7)])
        yield* cluster.until("there is capacity again", () => answers.length === 7)
        assert.deepStrictEqual(outcomesOf(answers.slice(6)), [[7, "Done"]])
      })
  )

  clientTest(
    "while the listener has no capacity for answers, queries wait or are refused, but commands are answered",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        let capacity: Capacity = "Later"
        const { answers, resume, take } = connect(cluster, leader, () => capacity)
        const stale = { _tag: "Query", id: 3, consistency: "stale", query: countQuery } as const

        // With "Later", only the command is answered, even after a `resume`.
        take([query(1), propose(2), stale])
        yield* cluster.until("the command is answered", () => answers.length > 0)
        yield* cluster.advance(10)
        assert.deepStrictEqual(outcomesOf(answers), [[2, "Done"]])
        resume()
        assert.lengthOf(answers, 1)

        // With "Now", the waiting queries are answered.
        capacity = "Now"
        resume()
        assert.sameDeepMembers(outcomesOf(answers.slice(1)), [
          [1, "Done"],
          [3, "Done"]
        ])

        // With an error, a query fails immediately.
        capacity = new Overloaded({ bound: "maxTotalUnsentBytes", limit: 1 })
        take([stale])
        assert.deepStrictEqual(outcomesOf(answers.slice(3)), [[3, "Overloaded"]])
      })
  )

  clientTest(
    "the pending queries of clients that do not read are bounded in bytes, and leave capacity for others",
    { size: 1, config: { maxUncommittedBytes: 1_000_000 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const times = { _tag: "Times", text: "x".repeat(100_000) }
        const largeQuery = Tally.internals.machine.query.encode(times)
        const notReading = connect(cluster, leader, () => "Later")
        const sendLargeQuery = (client: typeof notReading, id: number) =>
          client.take([{ _tag: "Query", id, consistency: "stale", query: largeQuery }])

        // Ten queries of 100 kB reach `maxUncommittedBytes`, which also limits the pending queries of a node.
        for (let id = 1; id <= 11; id++) sendLargeQuery(notReading, id)
        assert.deepStrictEqual(outcomesOf(notReading.answers), [[11, "Overloaded"]])

        // Each connection may have 64 KiB of queries regardless of that limit (`reservedQueryBytes`).
        const other = connect(cluster, leader)
        other.take([query(1)])
        yield* cluster.until("the small query is answered", () => other.answers.length === 1)

        // When the first client disconnects, there is room for large queries again.
        notReading.end()
        yield* cluster.advance(1)
        sendLargeQuery(other, 2)
        assert.deepStrictEqual(outcomesOf(other.answers), [
          [1, "Done"],
          [2, "Done"]
        ])
      })
  )
})

describe("clients that disconnect", () => {
  clientTest(
    "the requests of a client that disconnects from an isolated leader are cancelled without an answer",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.isolate(leader)
        const { answers, end, take } = connect(cluster, leader)
        take([query(1), propose(2), query(3)])
        yield* cluster.advance(20)
        assert.strictEqual(cluster.local(leader).running.waiting().reads, 1, "a batch of queries is one read")
        end()
        assert.strictEqual(cluster.local(leader).running.waiting().reads, 0)
        yield* cluster.advance(3000)
        assert.deepStrictEqual(cluster.local(leader).running.waiting(), {
          queued: 0,
          proposals: 0,
          reads: 0,
          forwarded: 0
        })
        assert.deepStrictEqual(answers, [])
      })
  )

  clientTest(
    "the requests of a client that disconnects without a leader are cancelled without an answer",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds) cluster.network.isolate(nodeId)
        yield* cluster.until("there is no leader", () =>
          cluster.nodeIds.every((nodeId) => leaderOf(cluster.state(nodeId)) === null)
        )
        const connections = cluster.nodeIds.map((nodeId) => connect(cluster, nodeId))
        for (const { take } of connections) take([query(1), propose(2), query(3)])
        yield* cluster.advance(10)
        for (const { end } of connections) end()
        cluster.network.heal()
        yield* cluster.advance("2 seconds")
        const next = yield* cluster.awaitLeader()
        for (const { answers } of connections) assert.isEmpty(answers)
        // The reply is the length of the list, so none of the cancelled commands was applied.
        assert.strictEqual(yield* cluster.at(next).Append({ text: "the first that is written" }), 1)
      })
  )
})

describe("requests that fail", () => {
  clientTest(
    "queries and commands that cannot be decoded or are too large are refused, and change nothing",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { answers, take } = connect(cluster, leader)
        const nonsense = Uint8Array.of(0xff, 0xff, 0xff, 0xff)
        take([
          { _tag: "Query", id: 1, consistency: "stale", query: nonsense },
          { _tag: "Query", id: 2, consistency: "linearizable", query: nonsense },
          // Twice the default of `maxCommandBytes`.
          { _tag: "Propose", id: 3, command: new Uint8Array(2 * 1024 * 1024) },
          { _tag: "Propose", id: 4, command: nonsense },
          { _tag: "Session", id: 5, record: sessionCommand(nonsense) }
        ])
        yield* cluster.until("all are answered", () => answers.length === 5)
        assert.sameDeepMembers(outcomesOf(answers), [
          [1, "InvalidQuery"],
          [2, "InvalidQuery"],
          [3, "CommandTooLarge"],
          [4, "InvalidCommand"],
          [5, "InvalidCommand"]
        ])
        assert.strictEqual(yield* cluster.at(leader).Append({ text: "the node is well" }), 1)
      })
  )

  /** Its query throws the value in its payload, which is not an `Error`. */
  class Moody extends StateMachine.Service<Moody>()("test/Moody", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Append: {
        payload: { text: Schema.String },
        success: Schema.Int,
        apply: (total) => ({ state: total + 1, success: total + 1 })
      }
    },
    queries: {
      Throw: {
        payload: { thrown: Schema.NullOr(Schema.String) },
        success: Schema.Int,
        read: (_, { thrown }): number => {
          throw thrown
        }
      }
    }
  }) {}

  clientTestOf(Moody)(
    "a query that throws a string or null fails with that value in its message, and the node continues",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const client = yield* remote.client()
        for (const thrown of ["not today", null]) {
          for (const consistency of ["linearizable", "stale"] as const) {
            const { message } = yield* cluster.drive(Effect.flip(client.Throw({ thrown }, { consistency })))
            assert.include(message, `${thrown}`)
          }
        }
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" })), 1)
      })
  )
})

describe("a client of a follower", () => {
  clientTest(
    "a follower sends the leader's address in the handshake and in its answers",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const leaderAt = cluster.node(follower).attributesOf(leader)[clientAttribute]
        assert.isDefined(leaderAt)
        assert.strictEqual(serviceOf(cluster, follower).handshake().leaderAt, leaderAt)
        assert.isNull(serviceOf(cluster, leader).handshake().leaderAt)

        // The follower refuses a command, and does not forward it to the leader.
        const { answers, take } = connect(cluster, follower)
        take([propose(1)])
        yield* cluster.until("it is answered", () => answers.length === 1)
        const [answer] = answers
        assert(answer?._tag === "Failed", `expected Failed, but got ${JSON.stringify(answer)}`)
        assert.strictEqual(answer.reason._tag, "NotLeader")
        assert.strictEqual(answer.leaderAt, leaderAt)
        assert.strictEqual(yield* cluster.at(leader).Append({ text: "the first that is written" }), 1)
      })
  )

  clientTest(
    "a follower whose disk has failed no longer names a leader in its handshake",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const clientService = serviceOf(cluster, follower)
        assert.strictEqual(clientService.handshake().leaderAt, addressOf(leader))
        yield* cluster.disk.failNextWrite(cluster.ownerOf(follower))
        yield* cluster.at(leader).Append({ text: "x" })
        yield* cluster.until("the follower has stopped", () => clientService.handshake().leaderAt === null)
      })
  )

  clientTest(
    "a follower that missed a write answers a later query only after it has applied the write",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        yield* cluster.at(leader).Append({ text: "all have this" })
        yield* cluster.advance(200)
        cluster.network.isolate(follower)
        yield* cluster.at(leader).Append({ text: "the follower has not heard of this" })
        cluster.network.heal()
        const { answers, take } = connect(cluster, follower)
        take([query(1)])
        yield* cluster.until("it is answered", () => answers.length === 1)
        const [answer] = answers
        assert(answer?._tag === "Done", `expected Done, but got ${JSON.stringify(answer)}`)
        assert.strictEqual(Tally.internals.machine.decodeAnswer("Count", answer.bytes).value, 2)
      })
  )
})

describe("the request AwaitLeader", () => {
  /**
   * The request with which a client asks for a leader other than `otherThan`, which has stopped answering it.
   * The node answers as soon as it knows one, with that leader's address.
   */
  const askForLeaderOtherThan = (otherThan: NodeId): ClientRequest => ({
    _tag: "AwaitLeader",
    id: 1,
    otherThan
  })

  /** The address in the answer of a node that is the leader itself. */
  const ownAddress = ""

  /** For each answer to `AwaitLeader`, the leader's address or the reason of the failure. */
  const addressesIn = (answers: ReadonlyArray<ClientAnswer>) =>
    answers.map((answer) =>
      "bytes" in answer ? new TextDecoder().decode(answer.bytes) : specificOf(answer.reason)._tag
    )

  clientTest(
    "AwaitLeader is answered immediately if the node that it names is not the leader",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        const asked = followers[0]!
        const other = followers[1]!
        yield* cluster.until(
          "the follower that is asked knows the leader",
          () => leaderOf(cluster.state(asked)) === leader
        )
        const atFollower = connect(cluster, asked)
        const atLeader = connect(cluster, leader)
        atFollower.take([askForLeaderOtherThan(other)])
        atLeader.take([askForLeaderOtherThan(other)])
        assert.deepStrictEqual(addressesIn(atFollower.answers), [addressOf(leader)])
        assert.deepStrictEqual(addressesIn(atLeader.answers), [ownAddress])
      })
  )

  clientTest(
    "if AwaitLeader names the current leader, followers answer it only when they know the next one",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const others = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
        const connections = others.map((nodeId) => connect(cluster, nodeId))
        const disconnecting = connect(cluster, others[0]!)
        for (const { take } of [...connections, disconnecting]) take([askForLeaderOtherThan(leader)])
        yield* cluster.advance("2 seconds")
        for (const { answers } of connections) assert.isEmpty(answers)

        // One client disconnects before the leader changes, and must get no answer.
        disconnecting.end()
        yield* remote.kill(leader)
        for (const [at, nodeId] of others.entries()) {
          yield* cluster.until(`${nodeId} has answered`, () => connections[at]!.answers.length === 1)
        }
        const next = yield* cluster.awaitLeader()
        assert.deepStrictEqual(
          connections.map(({ answers }) => addressesIn(answers)),
          others.map((nodeId) => [nodeId === next ? ownAddress : addressOf(next)])
        )
        assert.deepStrictEqual(disconnecting.answers, [])
      })
  )

  clientTest(
    "a leader whose disk has failed answers both a waiting and a new AwaitLeader with StorageFailure",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const other = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const { answers, take } = connect(cluster, leader)
        take([askForLeaderOtherThan(leader)])

        // The command makes the leader write to its disk, which fails.
        yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
        yield* Effect.ignore(cluster.drive(cluster.methods(leader).Append({ text: "x" })))
        yield* cluster.until("the waiting request is answered", () => answers.length === 1)
        take([askForLeaderOtherThan(other)])
        assert.deepStrictEqual(addressesIn(answers), ["StorageFailure", "StorageFailure"])
      })
  )
})
