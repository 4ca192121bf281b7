/**
 * Tests the sessions of remote clients. A _session_ is a replicated record about a client, with which the
 * cluster applies a retried command only once. A client opens and uses it by sending _records_, such as
 * `Open` and `Command`, which the leader appends to the log.
 *
 * Nodes and clients are real, and run on virtual time (see `ClientTest.ts`). `session.append(text)` adds a
 * text to the state machine's list, and returns the new length of that list.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { openSession } from "../../support/LocalSessions.ts"
import { addressOf, clientTest, remoteAccessTo, whileLeaderCrashes } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

clientTest(
  "each command of a session is applied once, although its connection breaks during the call",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const [only] = cluster.nodeIds as [NodeId]
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const session = yield* cluster.drive(openSession(client.channel))
      for (let i = 0; i < 20; i++) {
        const call = yield* Effect.forkChild(session.append(`${i}`), { startImmediately: true })
        // Each call gets one more yield than the last, so that the connection breaks at each stage: before
        // the request arrives, before the answer is sent, and before the answer arrives.
        for (let yields = 0; yields < i; yields++) yield* Effect.yieldNow
        remote.clientNetwork.cut(addressOf(only))
        assert.strictEqual(yield* cluster.drive(Fiber.join(call)), i + 1)
      }
      // The session is closed when the test ends. The clock stands still by then, so the client could not
      // reconnect. One more command leaves it with an open connection.
      assert.strictEqual(yield* cluster.drive(session.append("20")), 21)
      const applied = yield* cluster.read((state) => state, only)
      assert.deepStrictEqual(
        applied,
        Array.from({ length: 21 }, (_, i) => `${i}`)
      )
    })
)

it.effect("clients that fill the session table leave capacity for the nodes, and the node warns", () =>
  onVirtualTime(
    "full",
    Effect.gen(function* () {
      const logs = LogCapture.make()
      const cluster = yield* TestCluster.make(Tally, {
        size: 1,
        seed: "full",
        config: { maxSessions: 8 }
      }).pipe(Effect.provide(logs.layer))
      const remote = yield* remoteAccessTo(Tally, cluster)
      const leader = yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const open = Session.send(client.channel, { _tag: "Open" })

      // Clients may use seven eighths of `maxSessions`.
      yield* cluster.drive(Effect.replicateEffect(open, 7))
      const error = yield* cluster.drive(Effect.flip(open))
      assert.include(error.message, "the fixed limit of 7 open sessions")

      // The node can still open the eighth session, through its own channel.
      yield* cluster.drive(Session.send(cluster.hosted(leader).channel, { _tag: "Open" }))
      assert.lengthOf(
        logs.lines.filter((line) => line.includes("Refused a session")),
        1
      )
    })
  )
)

if (includesSlow)
  clientTest(
    "all commands of a session succeed and are applied once, although the leader is killed",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const session = yield* cluster.drive(openSession(client.channel))
        // This appends 200 different texts, and kills the leader in the middle of them.
        const outcomes = yield* whileLeaderCrashes(cluster, remote, session.append)
        assert.isTrue(outcomes.every(Result.isSuccess))
        const applied = yield* cluster.read((state) => state, yield* cluster.awaitLeader())
        assert.strictEqual(applied.length, 200)
        assert.strictEqual(new Set(applied).size, 200)
      })
  )

clientTest(
  "a client can neither set the limits of its session nor write invalid records to the log",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const [only] = cluster.nodeIds as [NodeId]
      yield* cluster.awaitLeader()
      const lastIndexBefore = cluster.state(only).log.lastIndex
      // Only a node may write this record, because it sets the limits of the session.
      const openWithOwnLimits = SessionRecord.encode({
        _tag: "Open",
        limits: { timeoutMillis: 1e12, maxReplies: 1e9, maxReplyBytes: 1e12 },
        maxSessions: 1e9
      })
      // Hand the requests directly to the node, because a real client would not send them.
      const refusals: Array<string> = []
      const connection = cluster.node(only)["~clientService"].accept({
        machineName: cluster.hosted(only).machine.name,
        answer: (answer) => refusals.push(answer._tag === "Failed" ? answer.reason._tag : answer._tag)
      })
      connection.take([
        { _tag: "Session", id: 1, record: openWithOwnLimits },
        // These two cannot be decoded.
        { _tag: "Session", id: 2, record: new Uint8Array([9, 9]) },
        { _tag: "Session", id: 3, record: new Uint8Array(0) }
      ])
      yield* cluster.advance(100)
      assert.deepStrictEqual(refusals, ["InvalidCommand", "InvalidCommand", "InvalidCommand"])
      assert.strictEqual(cluster.state(only).log.lastIndex, lastIndexBefore)
    })
)
