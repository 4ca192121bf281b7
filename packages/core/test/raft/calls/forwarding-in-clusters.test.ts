/**
 * Commands that a node forwards to the leader are answered once and applied at most once, and an unknown
 * outcome is reported as such.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { sendWithoutSession } from "../../../src/internal/service/server/LocalChannel.ts"
import {
  clusterTest,
  type JournalCluster,
  serviceClusterTest
} from "../../../../../tests/support/ClusterTest.ts"
import { decodeCount, encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"

/** The request timeout, and the time until the node's next turn. */
const givenUpWithin = "3105 millis"

const journal = (all: ReadonlyArray<string>) => all

const elect = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => {
    const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
    return { leader, follower: followers[0]!, other: followers[1]! }
  })

const proposing = (cluster: JournalCluster, nodeId: NodeId, command: string) =>
  Effect.forkChild(cluster.methods(nodeId).Append({ text: command }), { startImmediately: true })

clusterTest("every node accepts commands and returns their index", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    yield* elect(cluster)
    const places = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
      cluster.drive(
        sendWithoutSession(cluster.hosted(nodeId).node, Journal.internals.machine, encodeText(nodeId))
      )
    )
    assert.deepStrictEqual(
      places.map(({ index, reply }) => [index, decodeCount(reply)]),
      [
        [2, 0],
        [3, 1],
        [4, 2]
      ]
    )
  })
)

serviceClusterTest("start at a follower is not forwarded, and fails with NotLeader", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    const error = yield* Effect.flip(cluster.local(follower).start(Uint8Array.of(1)))
    assert.deepInclude(error.reason, { _tag: "NotLeader", leader })
    assert.strictEqual(error.outcome, "none")
  })
)

clusterTest(
  "after a lost reply the outcome is unknown at the request timeout, and the command is applied once",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower } = yield* elect(cluster)
      cluster.network.configureLink({ from: leader, to: follower }, { replyLoss: 1 })
      const call = cluster.methods(follower).Append({ text: "x" })
      const error = yield* cluster.drive(Effect.flip(call), { within: givenUpWithin })
      assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      assert.strictEqual(error.outcome, "unknown")
      assert.deepStrictEqual(yield* cluster.read(journal, leader), ["x"])
    })
)

clusterTest("after a lost request the outcome is unknown at the request timeout", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader, follower } = yield* elect(cluster)
    cluster.network.cut({ from: follower, to: leader })
    const call = cluster.methods(follower).Append({ text: "x" })
    const error = yield* cluster.drive(Effect.flip(call), { within: givenUpWithin })
    assert.strictEqual(error.reason._tag, "OutcomeUnknown")
    assert.deepStrictEqual(yield* cluster.read(journal, leader), [])
  })
)

clusterTest(
  "a forwarded command ends immediately when the connection to the leader breaks",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      // Nothing commits, so there is no answer.
      for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const call = yield* proposing(cluster, follower, "x")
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
    cluster.network.pause(leader)
    const call = yield* proposing(cluster, follower, "x")
    yield* cluster.awaitLeader({ among: [follower, other] })
    const error = yield* cluster.drive(Effect.flip(Fiber.join(call)), { within: "5 millis" })
    assert.strictEqual(error.reason._tag, "OutcomeUnknown")
  })
)

clusterTest(
  "a leader that steps down reports an unknown outcome for the commands that it accepted",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const call = yield* proposing(cluster, follower, "x")
      yield* cluster.advance("10 millis")
      // The leader can send but not receive, so it steps down and can still reply.
      cluster.network.cut({ from: follower, to: leader })
      cluster.network.cut({ from: other, to: leader })
      const error = yield* cluster.drive(Effect.flip(Fiber.join(call)), { within: "1 second" })
      assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      if (error.reason._tag === "OutcomeUnknown") assert.strictEqual(error.reason.index, 2)
    })
)

clusterTest(
  "a deposed leader refuses a forwarded command, and the next leader accepts the command",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      // The leader loses its quorum and steps down; the follower receives no heartbeat of its successor in
      // between.
      cluster.network.cut({ from: other, to: leader })
      cluster.network.cut({ from: follower, to: leader })
      yield* cluster.until("it steps down", () => cluster.leaders().length === 0)
      assert.notStrictEqual(cluster.state(leader).role._tag, "Leader")
      cluster.network.heal()
      const call = yield* proposing(cluster, follower, "x")
      assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "3 seconds" }), 0)
      assert.deepStrictEqual(yield* cluster.read(journal, follower), ["x"])
    })
)

clusterTest(
  "a forwarded command fails with Overloaded if the leader is overloaded",
  { size: 3, config: { maxUncommittedBytes: 1 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      for (const nodeId of [follower, other]) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      yield* proposing(cluster, leader, "fills it up")
      yield* cluster.advance("10 millis")
      const error = yield* cluster.drive(Effect.flip(cluster.methods(follower).Append({ text: "x" })), {
        within: "100 millis"
      })
      assert.strictEqual(error.reason._tag, "Overloaded")
      for (const nodeId of [follower, other]) yield* cluster.disk.release(cluster.ownerOf(nodeId))
      yield* cluster.advance("100 millis")
      assert.deepStrictEqual(yield* cluster.read(journal), ["fills it up"])
    })
)

clusterTest(
  "a duplicated or late message does not apply a command twice",
  { size: 3, network: { ...LinkFaults.unreliable, duplication: 0.5 } },
  (cluster) =>
    Effect.gen(function* () {
      yield* elect(cluster)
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
      cluster.network.configure(LinkFaults.reliable)
      yield* cluster.advance("3 seconds")
      const log = yield* cluster.read(journal)
      assert.strictEqual(new Set(log).size, log.length, "a command was applied twice")
      results.forEach((result, i) => {
        if (Result.isSuccess(result)) assert.strictEqual(log[result.success], commands[i])
        else if (result.failure.outcome === "none") assert.notInclude(log, commands[i])
      })
    })
)

clusterTest(
  "forwarded commands succeed or have an unknown outcome while the leader changes",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower } = yield* elect(cluster)
      const commands = Array.from({ length: 100 }, (_, i) => `${i}`)
      const calls = yield* Effect.forEach(commands, (command, i) =>
        Effect.suspend(() => cluster.methods(follower).Append({ text: command })).pipe(
          Effect.delay(i * 20),
          Effect.result,
          Effect.forkChild
        )
      )
      yield* cluster.advance("500 millis")
      yield* cluster.stop(leader)
      yield* cluster.advance("700 millis")
      yield* cluster.start(leader)
      const results = yield* cluster.drive(Fiber.joinAll(calls))
      const log = yield* cluster.read(journal)
      assert.strictEqual(new Set(log).size, log.length, "a command was applied twice")
      results.forEach((result, i) => {
        if (Result.isSuccess(result)) assert.strictEqual(log[result.success], commands[i])
        else assert.strictEqual(result.failure.reason._tag, "OutcomeUnknown")
      })
      // Commands without a leader waited until there was one.
      assert.isAtLeast(results.filter(Result.isSuccess).length, 97)
    })
)
