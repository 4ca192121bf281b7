/**
 * Sessions in clusters (thesis, section 6.3): a repeated command is applied once, also by later leaders, and
 * an expired session fails with a typed error.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { fromReason, NotLeader, type RaftError, specificOf } from "../../../src/RaftError.ts"
import type { SessionId } from "../../../src/internal/machines/model/SessionId.ts"
import * as Session from "../../../src/internal/machines/sessions/Session.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { makeProposer, openSession } from "../../support/LocalSessions.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { decodeCount, encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { readMeta } from "../../../src/internal/machines/model/SnapshotMeta.ts"
import { Kind } from "../../../src/internal/machines/model/EntryKinds.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const journal = (all: ReadonlyArray<string>) => all

const elect = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => {
    const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
    return { leader, follower: followers[0]!, other: followers[1]! }
  })

const opened = (cluster: JournalCluster, at: NodeId) =>
  cluster.drive(Session.send(cluster.hosted(at).channel, { _tag: "Open" }))

/** A command that acknowledges all earlier ones. */
const commandRecord = (session: SessionId, sequence: number, text: string) =>
  ({ _tag: "Command", session, sequence, acknowledgedBelow: sequence, command: encodeText(text) }) as const

/** What a repeated command has in common with the first. */
const placeAndReply = ({ index, reply, term }: Session.Applied) => ({
  index,
  term,
  count: decodeCount(reply)
})

/** All nodes have applied all entries. */
const settled = (cluster: JournalCluster) =>
  Effect.andThen(
    cluster.advance("1 second"),
    Effect.sync(() => {
      const logs = cluster.nodeIds.map((nodeId) => cluster.appliedIndex(nodeId))
      assert.strictEqual(new Set(logs).size, 1, "some node is behind")
    })
  )

clusterTest("a command that is sent again after a lost reply is applied once", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader, follower } = yield* elect(cluster)
    const { session } = yield* opened(cluster, follower)
    const request = commandRecord(session, 1, "once")
    cluster.network.configureLink({ from: leader, to: follower }, { replyLoss: 1 })
    const lost = yield* cluster.drive(Effect.flip(Session.send(cluster.hosted(follower).channel, request)))
    assert.strictEqual(lost.reason._tag, "OutcomeUnknown")
    cluster.network.heal()
    const first = yield* cluster.drive(Session.send(cluster.hosted(leader).channel, request))
    assert.strictEqual(decodeCount(first.reply), 0)
    // Other nodes, under another leader, give the same answer, from the same place in the log.
    yield* cluster.kill(leader)
    const next = yield* cluster.awaitLeader()
    for (const nodeId of [next, follower]) {
      assert.deepStrictEqual(
        placeAndReply(yield* cluster.drive(Session.send(cluster.hosted(nodeId).channel, request))),
        placeAndReply(first)
      )
    }
    assert.deepStrictEqual(yield* cluster.read(journal, next), ["once"])
  })
)

clusterTest(
  "a session retries a command after the leader was killed",
  { size: 3, config: { requestTimeoutMillis: 300 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower } = yield* elect(cluster)
      const scope = yield* Scope.make()
      const session = yield* cluster.drive(
        Scope.provide(openSession(cluster.hosted(follower).channel), scope)
      )
      cluster.network.configureLink({ from: leader, to: follower }, { replyLoss: 1 })
      const call = yield* Effect.forkChild(session.append("a"), { startImmediately: true })
      yield* cluster.advance("700 millis")
      assert.isUndefined(call.pollUnsafe(), "its answers are lost")
      yield* cluster.kill(leader)
      cluster.network.heal()
      assert.strictEqual(yield* cluster.drive(Fiber.join(call)), 0)
      assert.strictEqual(yield* cluster.drive(session.append("b")), 1)
      assert.deepStrictEqual(yield* cluster.read(journal, follower), ["a", "b"])
      yield* cluster.drive(Scope.close(scope, Exit.void))
      const { id } = session
      const again = Session.send(cluster.hosted(follower).channel, {
        _tag: "KeepAlive",
        session: id,
        acknowledgedBelow: 3
      })
      const error = yield* cluster.drive(Effect.flip(again))
      assert.strictEqual(error.reason._tag, "SessionExpired", "closed with its Scope")
    })
)

clusterTest(
  "a session that was idle for its timeout fails with SessionExpired",
  { size: 3, config: { sessionTimeoutMillis: 2_000 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower } = yield* elect(cluster)
      const { session, limits } = yield* opened(cluster, follower)
      assert.strictEqual(limits.timeoutMillis, 2_000)
      const propose = (sequence: number, command: string) =>
        Session.send(cluster.hosted(follower).channel, commandRecord(session, sequence, command))
      yield* cluster.advance("1900 millis")
      yield* cluster.drive(propose(1, "in time"))
      yield* cluster.advance("1900 millis")
      yield* cluster.drive(
        Session.send(cluster.hosted(leader).channel, { _tag: "KeepAlive", session, acknowledgedBelow: 2 })
      )
      yield* cluster.advance("2100 millis")
      const error = yield* cluster.drive(Effect.flip(propose(2, "too late")))
      assert.deepInclude(error.reason, { _tag: "SessionExpired", session })
      assert.strictEqual(error.outcome, "none")
      assert.deepStrictEqual(yield* cluster.read(journal), ["in time"])
    })
)

clusterTest(
  "a handle keeps its session alive, and fails with SessionExpired when the session has expired",
  { size: 3, config: { sessionTimeoutMillis: 2_000 } },
  (cluster) =>
    Effect.gen(function* () {
      const { follower } = yield* elect(cluster)
      const session = yield* cluster.drive(openSession(cluster.hosted(follower).channel))
      yield* cluster.advance("10 seconds")
      assert.strictEqual(yield* cluster.drive(session.append("still here")), 0)
      // Its messages are lost, while the log grows without it.
      cluster.network.isolate(follower)
      const leader = yield* cluster.awaitLeader({ among: cluster.nodeIds.filter((id) => id !== follower) })
      yield* cluster.advance("4 seconds")
      yield* cluster.drive(cluster.methods(leader).Append({ text: "time passes" }))
      cluster.network.heal()
      const error = yield* cluster.drive(Effect.flip(session.expired), { within: "20 seconds" })
      assert.strictEqual(error.reason._tag, "SessionExpired")
      assert.strictEqual((yield* Effect.flip(session.append("x"))).reason._tag, "SessionExpired")
    })
)

if (includesSlow)
  clusterTest(
    "a proposer opens a session with the first command, and another one when that has expired",
    { size: 3, config: { sessionTimeoutMillis: 2_000 } },
    (cluster) =>
      Effect.gen(function* () {
        const { follower } = yield* elect(cluster)
        const opened = () =>
          cluster.applied(follower).filter((entry) => {
            return entry.kind === Kind.Session && SessionRecord.decode(entry.payload)._tag === "Open"
          }).length
        const propose = yield* makeProposer(cluster.hosted(follower).channel)
        assert.strictEqual(opened(), 0)
        yield* cluster.drive(Effect.all([propose("first"), propose("second")], { concurrency: "unbounded" }))
        assert.strictEqual(opened(), 1)
        cluster.network.isolate(follower)
        const leader = yield* cluster.awaitLeader({ among: cluster.nodeIds.filter((id) => id !== follower) })
        yield* cluster.advance("4 seconds")
        yield* cluster.drive(cluster.methods(leader).Append({ text: "time passes" }))
        cluster.network.heal()
        yield* cluster.drive(propose("third"), { within: "20 seconds" })
        assert.strictEqual(opened(), 2)
        assert.deepStrictEqual([...(yield* cluster.read(journal))].sort(), [
          "first",
          "second",
          "third",
          "time passes"
        ])
        // The session is not used for a minute and is closed.
        yield* cluster.advance("70 seconds")
        const last = SessionRecord.decode(cluster.applied(follower).at(-1)!.payload)
        assert.strictEqual(last._tag, "Close")
      })
  )

clusterTest(
  "sessions survive a restart of all nodes, from the log and from snapshots",
  { size: 3, config: { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 } },
  (cluster) =>
    Effect.gen(function* () {
      const { follower } = yield* elect(cluster)
      const { session } = yield* opened(cluster, follower)
      const request = commandRecord(session, 1, "kept")
      const propose = (nodeId: NodeId) => cluster.drive(Session.send(cluster.hosted(nodeId).channel, request))
      const first = yield* propose(follower)
      for (let i = 0; i < 10; i++) yield* cluster.at().Append({ text: `filler ${i}` })
      yield* settled(cluster)
      for (const nodeId of cluster.nodeIds) {
        assert.isAbove(readMeta(cluster.state(nodeId).snapshot!).machines?.[0]?.sessionBytes ?? 0, 0)
        yield* cluster.kill(nodeId)
      }
      yield* Effect.forEach(cluster.nodeIds, cluster.start)
      const leader = yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds)
        assert.deepStrictEqual(placeAndReply(yield* propose(nodeId)), placeAndReply(first))
      assert.strictEqual((yield* cluster.read(journal, leader)).length, 11)
    })
)

clusterTest(
  "a node that installs a snapshot has the sessions of the snapshot",
  { size: 3, config: { snapshotEveryEntries: 4, snapshotTrailingEntries: 0, snapshotChunkBytes: 7 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, follower, other } = yield* elect(cluster)
      const { session } = yield* opened(cluster, leader)
      cluster.network.isolate(follower)
      const request = commandRecord(session, 1, "kept")
      const first = yield* cluster.drive(Session.send(cluster.hosted(leader).channel, request))
      for (let i = 0; i < 10; i++) yield* cluster.at(leader).Append({ text: `filler ${i}` })
      cluster.network.heal()
      yield* settled(cluster)
      assert.isEmpty(
        cluster.applied(follower).filter((entry) => entry.kind === Kind.Session && entry.index > first.index),
        "it has them from a snapshot"
      )
      // The old leader is gone, so the answer comes from the restored sessions.
      yield* cluster.kill(leader)
      yield* cluster.awaitLeader()
      assert.deepStrictEqual(
        placeAndReply(yield* cluster.drive(Session.send(cluster.hosted(follower).channel, request))),
        placeAndReply(first)
      )
      assert.deepStrictEqual(
        placeAndReply(yield* cluster.drive(Session.send(cluster.hosted(other).channel, request))),
        placeAndReply(first)
      )
    })
)

clusterTest(
  "beyond maxSessions no session can be opened until another one is closed or has expired",
  { size: 3, config: { sessionTimeoutMillis: 2_000, maxSessions: 2 } },
  (cluster) =>
    Effect.gen(function* () {
      const { follower } = yield* elect(cluster)
      const { session } = yield* opened(cluster, follower)
      yield* opened(cluster, follower)
      const error = yield* cluster.drive(
        Effect.flip(Session.send(cluster.hosted(follower).channel, { _tag: "Open" }))
      )
      assert.deepInclude(error.reason, { _tag: "Overloaded", bound: "maxSessions", limit: 2 })
      assert.strictEqual(error.outcome, "none")
      yield* cluster.drive(Session.send(cluster.hosted(follower).channel, { _tag: "Close", session }))
      yield* opened(cluster, follower)
      yield* cluster.advance("3 seconds")
      yield* opened(cluster, follower)
      yield* opened(cluster, follower)
    })
)

clusterTest(
  "committed emits a command of a session once, however often it was sent",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      const { session } = yield* opened(cluster, leader)
      const request = commandRecord(session, 7, "s")
      yield* cluster.at(leader).Append({ text: "p" })
      for (let i = 0; i < 2; i++) yield* cluster.drive(Session.send(cluster.hosted(leader).channel, request))
      yield* cluster.at(leader).Append({ text: "q" })
      const seen = cluster
        .node(leader)
        .committed({ from: LogIndex.zero })
        .pipe(
          Stream.take(3),
          Stream.map(({ command, session: by }) => [command.text, by?.sequence]),
          Stream.runCollect
        )
      const expected = [
        ["p", undefined],
        ["s", 7],
        ["q", undefined]
      ]
      assert.deepStrictEqual(yield* cluster.drive(seen), expected)
    })
)

clusterTest(
  "after a restart committed fails with Compacted at a session's command from before the snapshot",
  { size: 3, config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 5 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      const { session } = yield* opened(cluster, leader)
      const request = commandRecord(session, 1, "s")
      // A state of this size keeps entries from before its snapshot in memory.
      yield* cluster.at(leader).Append({ text: "p".repeat(600_000) })
      for (let i = 0; i < 2; i++) yield* cluster.drive(Session.send(cluster.hosted(leader).channel, request))
      yield* cluster.until("there is a snapshot", () => cluster.state(leader).snapshot !== undefined)
      yield* cluster.restart(leader)
      yield* cluster.awaitLeader()
      const restored = cluster.state(leader).snapshot!.lastIndex
      const seen: Array<string> = []
      const reading = cluster
        .node(leader)
        .committed({ from: LogIndex.zero })
        .pipe(Stream.runForEach(({ command }) => Effect.sync(() => seen.push(command.text))))
      const { reason } = yield* cluster.drive(Effect.flip(reading))
      assert.deepStrictEqual(seen, ["p".repeat(600_000)])
      assert.deepInclude(reason, { _tag: "Compacted", firstHeld: LogIndex.plus(restored, 1) })
    })
)

if (includesSlow)
  clusterTest(
    "commands of many sessions are applied once and in order, although messages are lost and leaders crash",
    {
      size: 5,
      network: LinkFaults.unreliable,
      config: { requestTimeoutMillis: 500, snapshotEveryEntries: 20, snapshotTrailingEntries: 5 }
    },
    (cluster) =>
      Effect.gen(function* () {
        yield* elect(cluster)
        const appends = 20
        const client = (name: number) =>
          Effect.gen(function* () {
            // Each try goes to another node.
            let turn = name
            const somewhere = () => cluster.hosted(cluster.nodeIds[(turn += 1) % 5]!).channel
            const session = yield* openSession({
              sendRecord: (record) => Effect.suspend(() => downIsNoLeader(somewhere().sendRecord(record)))
            })
            for (let i = 0; i < appends; i++) yield* session.append(`${name}.${i}`)
          }).pipe(Effect.scoped)
        const clients = yield* Effect.forkChild(
          Effect.forEach([0, 1, 2, 3], client, { concurrency: "unbounded" }),
          { startImmediately: true }
        )
        for (let kill = 0; kill < 4; kill++) {
          const leader = yield* cluster.awaitLeader()
          yield* cluster.advance("700 millis")
          yield* cluster.kill(leader)
          yield* cluster.advance("300 millis")
          yield* cluster.start(leader)
        }
        yield* cluster.drive(Fiber.join(clients), { within: "2 minutes" })
        const log = yield* cluster.read(journal)
        assert.strictEqual(log.length, 4 * appends)
        for (let name = 0; name < 4; name++) {
          assert.deepStrictEqual(
            log.filter((text) => text.startsWith(`${name}.`)),
            Array.from({ length: appends }, (_, i) => `${name}.${i}`)
          )
        }
      })
  )

/** A client that knows many nodes continues with the next one if a node is down. */
const downIsNoLeader = <A>(call: Effect.Effect<A, RaftError>): Effect.Effect<A, RaftError> =>
  Effect.mapError(call, (error) =>
    specificOf(error.reason)._tag === "ShuttingDown" ? fromReason(new NotLeader({ leader: null })) : error
  )
