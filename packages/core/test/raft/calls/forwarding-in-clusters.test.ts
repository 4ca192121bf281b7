/**
 * Tests the commands that a follower forwards to the leader. Each is answered once and applied at most once,
 * and if its outcome is unknown, its error says so.
 *
 * The nodes are real, and their network, disks and clock are simulated. `cluster.drive` runs an effect while
 * it lets virtual time pass, and fails if that takes longer than `within`. A call through `cluster.methods`
 * is made at one node, and is not retried in a session. `cluster.at` is the same, but drives the call.
 *
 * The state machine is `Journal`, a list of texts. The reply to `Append` is the new text's position, from 0.
 * In the log, index 1 is the first leader's no-op, so the first command has index 2.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { sendWithoutSession } from "../../../src/internal/service/server/LocalChannel.ts"
import {
  clusterTest,
  type JournalCluster,
  serviceClusterTest
} from "../../../../../tests/support/ClusterTest.ts"
import { decodeCount, encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"

/** The default request timeout of 3 seconds, plus some time for the node to notice that it has passed. */
const justOverRequestTimeout = "3105 millis"

const wholeJournal = (all: ReadonlyArray<string>) => all

/** Waits for a leader, and returns it with its two followers. */
const elect = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => {
    const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
    return { leader, follower: followers[0]!, other: followers[1]! }
  })

/** Starts to append a text through this node, and returns the fiber of the call. */
const startAppend = (cluster: JournalCluster, nodeId: NodeId, command: string) =>
  Effect.forkChild(cluster.methods(nodeId).Append({ text: command }), { startImmediately: true })

describe("a healthy cluster", () => {
  clusterTest("every node accepts commands and returns their index", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      yield* elect(cluster)
      // `sendWithoutSession` proposes an encoded command, and returns its log index along with the reply.
      const answers = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
        cluster.drive(
          sendWithoutSession(cluster.hosted(nodeId).node, Journal.internals.machine, encodeText(nodeId))
        )
      )
      assert.deepStrictEqual(
        answers.map(({ index, reply }) => ({ index, position: decodeCount(reply) })),
        [
          { index: 2, position: 0 },
          { index: 3, position: 1 },
          { index: 4, position: 2 }
        ]
      )
    })
  )

  // `start` belongs to the low-level `Raft` service. It only appends a command to the log of its own node.
  serviceClusterTest(
    "start at a follower is not forwarded, and fails with NotLeader",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const error = yield* Effect.flip(cluster.local(follower).start(Uint8Array.of(1)))
        assert.deepInclude(error.reason, { _tag: "NotLeader", leader })
        assert.strictEqual(error.outcome, "none")
      })
  )
})

describe("a leader whose answer does not arrive", () => {
  clusterTest(
    "after a lost reply the outcome is unknown at the request timeout, and the command is applied once",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower } = yield* elect(cluster)
        // All replies from the leader to the follower are lost. Its requests, such as heartbeats, still
        // arrive.
        cluster.network.configureLink({ from: leader, to: follower }, { replyLoss: 1 })
        const call = cluster.methods(follower).Append({ text: "x" })
        const error = yield* cluster.drive(Effect.flip(call), { within: justOverRequestTimeout })
        assert.strictEqual(error.reason._tag, "OutcomeUnknown")
        assert.strictEqual(error.outcome, "unknown")
        assert.deepStrictEqual(yield* cluster.read(wholeJournal, leader), ["x"])
      })
  )

  clusterTest("after a lost request the outcome is unknown at the request timeout", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, follower } = yield* elect(cluster)
      cluster.network.cut({ from: follower, to: leader })
      const call = cluster.methods(follower).Append({ text: "x" })
      const error = yield* cluster.drive(Effect.flip(call), { within: justOverRequestTimeout })
      assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      assert.deepStrictEqual(yield* cluster.read(wholeJournal, leader), [])
    })
  )

  clusterTest(
    "a forwarded command ends immediately when the connection to the leader breaks",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower, other } = yield* elect(cluster)
        // The followers' disks hang, so nothing is committed, and the leader cannot answer.
        for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        const call = yield* startAppend(cluster, follower, "x")
        yield* cluster.advance("10 millis")
        assert.isUndefined(call.pollUnsafe())
        yield* cluster.kill(leader)
        const error = yield* cluster.drive(Effect.flip(Fiber.join(call)), { within: "5 millis" })
        assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      })
  )

  clusterTest("a forwarded command ends as soon as a silent leader is replaced", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      // The leader stops answering, but its connections do not break.
      cluster.network.pause(leader)
      const call = yield* startAppend(cluster, follower, "x")
      yield* cluster.awaitLeader({ among: [follower, other] })
      const error = yield* cluster.drive(Effect.flip(Fiber.join(call)), { within: "5 millis" })
      assert.strictEqual(error.reason._tag, "OutcomeUnknown")
    })
  )
})

describe("a leader that steps down or is overloaded", () => {
  clusterTest(
    "a leader that steps down reports an unknown outcome for the commands that it accepted",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower, other } = yield* elect(cluster)
        // The leader appends the command, but cannot commit it, because the followers' disks hang.
        for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        const call = yield* startAppend(cluster, follower, "x")
        yield* cluster.advance("10 millis")

        // The leader can send but not receive, so it steps down and can still reply.
        cluster.network.cut({ from: follower, to: leader })
        cluster.network.cut({ from: other, to: leader })
        const error = yield* cluster.drive(Effect.flip(Fiber.join(call)), { within: "1 second" })
        assert.strictEqual(error.reason._tag, "OutcomeUnknown")
        // Only the leader knows the command's index, so this shows that the error comes from the leader.
        assert.propertyVal(error.reason, "index", 2)
      })
  )

  clusterTest(
    "a deposed leader refuses a forwarded command, and the next leader accepts the command",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower, other } = yield* elect(cluster)
        // The leader hears from nobody, and steps down. Until then its heartbeats arrive, so the follower
        // still takes it for the leader.
        cluster.network.cut({ from: other, to: leader })
        cluster.network.cut({ from: follower, to: leader })
        yield* cluster.until("it steps down", () => cluster.leaders().length === 0)
        assert.notStrictEqual(cluster.state(leader).role._tag, "Leader")
        assert.strictEqual(NodeState.leaderOf(cluster.state(follower)), leader)

        // So the command goes to the deposed leader first. Without a refusal, the follower could not send it
        // again, and the call would fail with `OutcomeUnknown`.
        cluster.network.heal()
        const call = yield* startAppend(cluster, follower, "x")
        assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "3 seconds" }), 0)
        assert.deepStrictEqual(yield* cluster.read(wholeJournal, follower), ["x"])
      })
  )

  clusterTest(
    "a forwarded command fails with Overloaded if the leader is overloaded",
    { size: 3, config: { maxUncommittedBytes: 1 } },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower, other } = yield* elect(cluster)
        // While the followers' disks hang, one command stays uncommitted, and exceeds `maxUncommittedBytes`.
        for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        yield* startAppend(cluster, leader, "fills it up")
        yield* cluster.advance("10 millis")
        const error = yield* cluster.drive(Effect.flip(cluster.methods(follower).Append({ text: "x" })), {
          within: "100 millis"
        })
        assert.strictEqual(error.reason._tag, "Overloaded")

        // When the disks work again, only the first command is applied.
        for (const nodeId of [follower, other]) yield* cluster.disk.release(cluster.ownerOf(nodeId))
        yield* cluster.advance("100 millis")
        assert.deepStrictEqual(yield* cluster.read(wholeJournal), ["fills it up"])
      })
  )
})

describe("many commands during faults", () => {
  clusterTest(
    "a duplicated or late message does not apply a command twice",
    { size: 3, network: { ...LinkFaults.unreliable, duplication: 0.5 } },
    (cluster) =>
      Effect.gen(function* () {
        yield* elect(cluster)
        // The commands go to the three nodes in turn, while the network loses, delays and duplicates
        // messages.
        const commands = Array.from({ length: 60 }, (_, i) => `${i}`)
        const results = yield* cluster.drive(
          Effect.forEach(
            commands,
            (command, i) =>
              Effect.result(
                Effect.suspend(() => cluster.methods(cluster.nodeIds[i % 3]!).Append({ text: command }))
              ),
            { concurrency: 6 }
          ),
          { within: "2 minutes" }
        )

        // Let the messages that are still in transit arrive.
        cluster.network.configure(LinkFaults.reliable)
        yield* cluster.advance("3 seconds")
        const journal = yield* cluster.read(wholeJournal)
        assert.strictEqual(new Set(journal).size, journal.length, "a command was applied twice")
        // A command that succeeded is at the position in its reply. One whose error says that it had no
        // effect is absent. One with an unknown outcome may be either.
        assert.isTrue(results.some(Result.isSuccess), "no command has succeeded")
        results.forEach((result, i) => {
          if (Result.isSuccess(result)) assert.strictEqual(journal[result.success], commands[i])
          else if (result.failure.outcome === "none") assert.notInclude(journal, commands[i])
        })
      })
  )

  clusterTest(
    "forwarded commands succeed or have an unknown outcome while the leader changes",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, follower } = yield* elect(cluster)
        // The follower gets a command every 20 ms, for two seconds.
        const commands = Array.from({ length: 100 }, (_, i) => `${i}`)
        const calls = yield* Effect.forEach(commands, (command, i) =>
          Effect.suspend(() => cluster.methods(follower).Append({ text: command })).pipe(
            Effect.delay(i * 20),
            Effect.result,
            Effect.forkChild
          )
        )

        // Meanwhile, the leader stops and comes back.
        yield* cluster.advance("500 millis")
        yield* cluster.stop(leader)
        yield* cluster.advance("700 millis")
        yield* cluster.start(leader)
        const results = yield* cluster.drive(Fiber.joinAll(calls))

        const journal = yield* cluster.read(wholeJournal)
        assert.strictEqual(new Set(journal).size, journal.length, "a command was applied twice")
        results.forEach((result, i) => {
          if (Result.isSuccess(result)) assert.strictEqual(journal[result.success], commands[i])
          else assert.strictEqual(result.failure.reason._tag, "OutcomeUnknown")
        })
        // Only the commands that were in flight may fail, and the test allows three. Those that found no
        // leader have waited for one.
        assert.isAtLeast(results.filter(Result.isSuccess).length, 97)
      })
  )
})
