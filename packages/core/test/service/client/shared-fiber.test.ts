/**
 * The commands of one frame share a fiber at the leader. Each keeps its own outcome, and the log keeps their
 * order.
 */
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { assert } from "@effect/vitest"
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

const slow = LinkFaults.resolve({ requestDelay: [5, 5], replyDelay: [5, 5], inOrder: true })

const connect = (cluster: Nodes, nodeId: NodeId) => {
  const answers: Array<ClientAnswer> = []
  const connection = cluster.local(nodeId).clientService.accept({
    machineName: cluster.hosted(nodeId).machine.name,
    answer: (answer) => void answers.push(answer)
  })
  return {
    connection,
    outcomes: () =>
      answers.map((answer) => `${answer.id} ${answer._tag === "Failed" ? answer.reason._tag : "Done"}`)
  }
}

const frame = (...commands: ReadonlyArray<string>): Array<ClientRequest & { _tag: "Propose" }> =>
  commands.map((command, i) => ({
    _tag: "Propose",
    id: i + 1,
    command: encodeText(command)
  }))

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

clientTestOf(Picky)("a command that throws or is invalid fails alone", { size: 3 }, (cluster) =>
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
  "a command that the mailbox rejects is answered at once, and its neighbours are applied",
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
  "a command that is applied is answered although its neighbour is never committed",
  { size: 3, config: { maxAppendBytes: 1024, maxInflightEntries: 1 }, network: slow },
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

clientTest("a command with a span keeps its place among its neighbours", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const { connection, outcomes } = connect(cluster, leader)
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
      yield* cluster.until("all are answered", () => clients.every(({ outcomes }) => outcomes().length === 2))
      const leader = leaderOf(cluster.state(survivors[0]!))!
      assert.deepStrictEqual(
        clients.map(({ outcomes }) => outcomes()),
        survivors.map((nodeId) => (nodeId === leader ? ["1 Done", "2 Done"] : ["1 NotLeader", "2 NotLeader"]))
      )
      assert.deepStrictEqual(yield* cluster.read((all) => all, leader), ["a", "b"])
    })
)

clientTest("a connection that ends leaves none of its commands waiting", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    cluster.network.isolate(leader)
    const { connection, outcomes } = connect(cluster, leader)
    connection.take(frame(...Array.from({ length: 200 }, (_, i) => `${i}`)))
    yield* cluster.advance(5)
    assert.isAbove(cluster.local(leader).running.waiting().queued, 0)
    connection.end()
    assert.strictEqual(cluster.local(leader).running.waiting().queued, 0)
    assert.deepStrictEqual(outcomes(), [])
  })
)

clientTest("a node that stops answers every command of a frame", { size: 3 }, (cluster) =>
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
  "in a session, the commands of a frame are applied once across a leader change, also beside a cancelled one",
  { size: 3, network: slow },
  (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const scope = yield* Scope.make()
      const session = yield* cluster.drive(Scope.provide(openSession(client.channel), scope))
      const commands = Array.from({ length: 6 }, (_, i) => `${i}`)
      const calls = yield* Effect.forEach(commands, (command) =>
        Effect.forkChild(session.append(command), { startImmediately: true })
      )
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const { lastIndex } = cluster.state(follower).log
      yield* cluster.until("a follower has them", () => cluster.state(follower).log.lastIndex > lastIndex)
      yield* Fiber.interrupt(calls.pop()!)
      yield* remote.kill(leader)
      const replies = yield* cluster.drive(Fiber.joinAll(calls), { within: "60 seconds" })
      assert.deepStrictEqual(
        replies,
        calls.map((_, i) => i + 1)
      )
      assert.deepStrictEqual(yield* cluster.read((all) => all, yield* cluster.awaitLeader()), commands)
      // Closing the session takes time on this network.
      yield* cluster.drive(Scope.close(scope, Exit.void))
    })
)

let decodes = 0
const Counted = Schema.String.check(Schema.makeFilter(() => ++decodes > 0))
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
  "the leader decodes a client's command once, to check and to apply it",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const { connection, outcomes } = connect(cluster, yield* cluster.awaitLeader())
      decodes = 0
      connection.take(frame("a", "b"))
      assert.strictEqual(decodes, 2)
      yield* cluster.until("all are answered", () => outcomes().length === 2)
      assert.deepStrictEqual([outcomes(), decodes], [["1 Done", "2 Done"], 2])
    })
)

clientTestOf(Counting)(
  "the leader keeps only a few decoded commands while they wait, because they can be far larger than their bytes",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const { connection, outcomes } = connect(cluster, yield* cluster.awaitLeader())
      connection.take(frame(...Array.from({ length: 100 }, () => "x".repeat(10_000))))
      decodes = 0
      yield* cluster.until("all are answered", () => outcomes().length === 100)
      assert.isAtLeast(decodes, 100 - 26, "at most 256 KiB were kept")
    })
)

clientTest(
  "a follower that stops just after it has rejected a frame still answers it",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const { connection, outcomes } = connect(cluster, follower)
      connection.take(frame("a", "b"))
      yield* Effect.yieldNow
      yield* cluster.kill(follower)
      assert.deepStrictEqual(outcomes(), ["1 ShuttingDown", "2 ShuttingDown"])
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
