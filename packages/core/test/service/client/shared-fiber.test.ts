/**
 * Tests the commands that a node receives from a client in one _frame_, that is, in one batch of requests. To
 * save work, the node proposes them in one shared fiber (see `ClientCommands.ts`). Each command must still
 * get its own outcome, and the log must keep their order. Some tests also count how often the leader decodes
 * a command.
 *
 * The nodes are real, and run on virtual time (see `ClientTest.ts`). Most tests use no client, but hand their
 * frames directly to a node. Unless a test names another state machine, it is `Tally`, which appends texts to
 * a list.
 */
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { assert, describe } from "@effect/vitest"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import type { ClientAnswer, ClientRequest } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { leaderOf } from "../../../src/internal/raft/consensus/NodeState.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { openSession } from "../../support/LocalSessions.ts"
import { clientTest, clientTestOf } from "../../support/ClientTest.ts"

/** Each message between nodes takes 5 ms, so that a test can act between two steps of replication. */
const slowNetwork = LinkFaults.resolve({ requestDelay: [5, 5], replyDelay: [5, 5], inOrder: true })

/**
 * Opens a connection to a node, as a listener does for a client. `connection.take` hands the node a frame.
 * `outcomes` lists the answers so far, in their order, as in `["3 Overloaded", "1 Done"]`. The numbers are
 * the ids of the requests.
 */
const connect = (cluster: Nodes, nodeId: NodeId) => {
  const answers: Array<ClientAnswer> = []
  const connection = cluster.local(nodeId).clientService.accept({
    machineName: cluster.hosted(nodeId).machine.name,
    answer: (answer) => {
      answers.push(answer)
    }
  })
  return {
    connection,
    outcomes: () =>
      answers.map((answer) => `${answer.id} ${answer._tag === "Failed" ? answer.reason._tag : "Done"}`)
  }
}

/** One `Append` command for each text. The requests have the ids 1, 2, 3 and so on. */
const frame = (...texts: ReadonlyArray<string>): Array<ClientRequest & { _tag: "Propose" }> =>
  texts.map((text, i) => ({
    _tag: "Propose",
    id: i + 1,
    command: encodeText(text)
  }))

/** The texts "0", "1", "2" and so on. */
const numberedTexts = (count: number) => Array.from({ length: count }, (_, i) => `${i}`)

/** Appends texts to a list, but its handler throws for the text "throw". */
class Picky extends StateMachine.Service<Picky>()("test/Picky", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (all, { text }) => {
        if (text === "throw") throw new Error("as asked")
        return { state: [...all, text], success: all.length + 1 }
      }
    }
  }
}) {}

describe("each command of a frame has its own outcome", () => {
  clientTestOf(Picky)(
    "a command that throws or cannot be decoded fails, and the rest of its frame is applied",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { connection, outcomes } = connect(cluster, leader)
        const invalid = { _tag: "Propose", id: 4, command: Uint8Array.of(255, 255) } as const
        connection.take([invalid, ...frame("a", "throw", "b")])
        yield* cluster.until("all are answered", () => outcomes().length === 4)
        assert.deepStrictEqual(outcomes(), ["4 InvalidCommand", "1 Done", "2 CommandFailed", "3 Done"])
        assert.deepStrictEqual(yield* cluster.read((all) => all, leader), ["a", "b"])
      })
  )

  clientTest(
    "a command beyond maxQueuedRequests is refused at once, and the rest of its frame is applied",
    { size: 3, config: { maxQueuedRequests: 2 } },
    (cluster) =>
      Effect.gen(function* () {
        const { connection, outcomes } = connect(cluster, yield* cluster.awaitLeader())
        connection.take(frame("a", "b", "c"))
        assert.deepStrictEqual(outcomes(), ["3 Overloaded"])
        yield* cluster.until("all are answered", () => outcomes().length === 3)
        assert.deepStrictEqual(outcomes(), ["3 Overloaded", "1 Done", "2 Done"])
      })
  )

  clientTest(
    "an applied command is answered at once, although the next one of its frame is never committed",
    // With these limits, the leader replicates the two commands one after the other.
    { size: 3, config: { maxAppendBytes: 1024, maxInflightEntries: 1 }, network: slowNetwork },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.advance(100)
        const { connection, outcomes } = connect(cluster, leader)
        const before = cluster.appliedIndex(leader)
        connection.take(frame("a".repeat(1000), "b".repeat(1000)))
        yield* cluster.until("the first is applied", () => cluster.appliedIndex(leader) > before)
        cluster.network.isolate(leader)
        yield* cluster.advance(1)
        assert.deepStrictEqual(outcomes(), ["1 Done"])
        yield* cluster.until("the second has ended", () => outcomes().length === 2)
        assert.deepStrictEqual(outcomes(), ["1 Done", "2 OutcomeUnknown"])
      })
  )
})

describe("the commands of a frame are applied once and in order", () => {
  clientTest(
    "a traced command, which gets a fiber of its own, keeps its place in the order of its frame",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { connection, outcomes } = connect(cluster, leader)
        // A W3C `traceparent` header: version, trace id, span id and flags.
        const traceParent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`
        connection.take(
          frame("a", "b", "c", "d", "e").map((sent) => (sent.id === 3 ? { ...sent, traceParent } : sent))
        )
        yield* cluster.until("all are answered", () => outcomes().length === 5)
        assert.deepStrictEqual(yield* cluster.read((all) => all, leader), ["a", "b", "c", "d", "e"])
      })
  )

  clientTest(
    "commands that arrive during an election wait for it, and are proposed once",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.kill(yield* cluster.awaitLeader())
        const survivors = cluster.nodeIds.filter(cluster.isUp)
        const clients = survivors.map((nodeId) => connect(cluster, nodeId))
        for (const { connection } of clients) connection.take(frame("a", "b"))
        yield* cluster.until("all are answered", () =>
          clients.every(({ outcomes }) => outcomes().length === 2)
        )
        const leader = leaderOf(cluster.state(survivors[0]!))!
        assert.deepStrictEqual(
          clients.map(({ outcomes }) => outcomes()),
          survivors.map((nodeId) =>
            nodeId === leader ? ["1 Done", "2 Done"] : ["1 NotLeader", "2 NotLeader"]
          )
        )
        assert.deepStrictEqual(yield* cluster.read((all) => all, leader), ["a", "b"])
      })
  )

  clientTest(
    "in a session, the commands of a frame are applied once across a leader change, even if one caller is interrupted",
    { size: 3, network: slowNetwork },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const scope = yield* Scope.make()
        const session = yield* cluster.drive(Scope.provide(openSession(client.channel), scope))

        // `session.append` sends an `Append` that is applied exactly once, and retries it if the leader
        // changes. Send six commands together, and wait until a follower has them. The leader does not know
        // that yet.
        const commands = numberedTexts(6)
        const calls = yield* Effect.forEach(commands, (command) =>
          Effect.forkChild(session.append(command), { startImmediately: true })
        )
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const { lastIndex } = cluster.state(follower).log
        yield* cluster.until("a follower has them", () => cluster.state(follower).log.lastIndex > lastIndex)

        // Interrupt the last call and kill the leader, so that the session sends the other five again.
        yield* Fiber.interrupt(calls.pop()!)
        yield* remote.kill(leader)
        const replies = yield* cluster.drive(Fiber.joinAll(calls), { within: "60 seconds" })
        // Each reply is the length of the list after that command.
        assert.deepStrictEqual(replies, [1, 2, 3, 4, 5])
        // The interrupted command was already in the log, so it is applied too.
        assert.deepStrictEqual(yield* cluster.read((all) => all, yield* cluster.awaitLeader()), commands)
        // Closing the session takes time on this network, and the clock stands still once the test has ended.
        yield* cluster.drive(Scope.close(scope, Exit.void))
      })
  )
})

describe("a frame that is cut short", () => {
  clientTest(
    "when a connection ends, its queued commands are dropped without an answer",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.isolate(leader)
        const { connection, outcomes } = connect(cluster, leader)
        // The isolated leader commits nothing, so some of these commands remain in its queue.
        connection.take(frame(...numberedTexts(200)))
        yield* cluster.advance(5)
        assert.isAbove(cluster.local(leader).running.waiting().queued, 0)
        connection.end()
        assert.strictEqual(cluster.local(leader).running.waiting().queued, 0)
        assert.deepStrictEqual(outcomes(), [])
      })
  )

  clientTest(
    "a leader that stops answers every uncommitted command of a frame with OutcomeUnknown",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        cluster.network.isolate(leader)
        const { connection, outcomes } = connect(cluster, leader)
        connection.take(frame("a", "b"))
        yield* cluster.advance(5)
        yield* cluster.kill(leader)
        assert.deepStrictEqual(outcomes(), ["1 OutcomeUnknown", "2 OutcomeUnknown"])
      })
  )

  clientTest(
    "a follower that stops while it is refusing a frame answers each command with ShuttingDown",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const { connection, outcomes } = connect(cluster, follower)
        connection.take(frame("a", "b"))
        // One yield lets the follower reject the proposals, but not yet answer the client.
        yield* Effect.yieldNow
        yield* cluster.kill(follower)
        assert.deepStrictEqual(outcomes(), ["1 ShuttingDown", "2 ShuttingDown"])
      })
  )
})

describe("decoding", () => {
  /** How often `Counted` has checked a text, which it does whenever a command is decoded. Tests reset it. */
  let decodes = 0
  const Counted = Schema.String.check(
    Schema.makeFilter(() => {
      decodes += 1
      return true
    })
  )

  /** Appends texts to a list, and counts in `decodes` how often its command is decoded. */
  class Counting extends StateMachine.Service<Counting>()("test/Counting", {
    state: Schema.Array(Schema.String),
    initial: [],
    commands: {
      Append: {
        payload: { text: Counted },
        success: Schema.Int,
        apply: (all, { text }) => ({ state: [...all, text], success: all.length + 1 })
      }
    }
  }) {}

  clientTestOf(Counting)(
    "the leader decodes a client's command to check it, and not again to apply it",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const { connection, outcomes } = connect(cluster, yield* cluster.awaitLeader())
        decodes = 0
        connection.take(frame("a", "b"))
        assert.strictEqual(decodes, 2)
        yield* cluster.until("all are answered", () => outcomes().length === 2)
        assert.deepStrictEqual(outcomes(), ["1 Done", "2 Done"])
        assert.strictEqual(decodes, 2)
      })
  )

  clientTestOf(Counting)(
    "the leader keeps only a few decoded commands while they wait, because they can be far larger than their bytes",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const { connection, outcomes } = connect(cluster, yield* cluster.awaitLeader())
        const commandCount = 100
        const textBytes = 10_000
        connection.take(frame(...Array.from({ length: commandCount }, () => "x".repeat(textBytes))))
        decodes = 0
        yield* cluster.until("all are answered", () => outcomes().length === commandCount)
        // The leader keeps the decoded form of 256 KiB of commands (`maxDecodedBytes`). It must decode all
        // others again to apply them.
        const maxKept = Math.floor((256 * 1024) / textBytes)
        assert.isAtLeast(decodes, commandCount - maxKept, "at most 256 KiB were kept")
      })
  )

  clientTestOf(Counting)(
    "the leader decodes a command of its own process once, as it does a client's",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const channel = cluster.channel(yield* cluster.awaitLeader())
        for (const exactlyOnce of [false, true]) {
          decodes = 0
          yield* cluster.drive(channel.sendCommand(encodeText("a"), { exactlyOnce }))
          assert.strictEqual(decodes, 1)
        }
      })
  )
})
