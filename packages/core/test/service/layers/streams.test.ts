/**
 * Tests the means by which an application observes its node: the stream `committed` of commands, `status`,
 * the stream `statusChanges`, and the effect `failure`.
 *
 * The nodes are real, and run on virtual time (see `ClusterTest.ts`). Their state machine appends texts to a
 * list. Index 1 of the log is the first leader's no-op, so the first command has index 2.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

const logIndex = (index: number) => LogIndex.plus(LogIndex.zero, index)

/** Starts to follow a stream, until the test ends. The returned array grows with each element. */
const record = Effect.fnUntraced(function* <A, E>(stream: Stream.Stream<A, E>) {
  const seen: Array<A> = []
  const follow = Stream.runForEach(stream, (element) => Effect.sync(() => seen.push(element)))
  yield* Effect.forkScoped(follow, { startImmediately: true })
  return seen
})

const describeStatus = ({
  leader,
  role,
  term
}: {
  readonly role: string
  readonly term: number
  readonly leader: NodeId | null
}) => `${role} in term ${term}, leader ${leader}`

describe("the stream of commands", () => {
  clusterTest(
    "committed emits all commands in order on every node, and then each new one",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        for (const command of ["a", "b", "c"]) yield* cluster.at(leader).Append({ text: command })
        const readers = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
          cluster
            .node(nodeId)
            .committed({ from: logIndex(1) })
            .pipe(
              Stream.map(({ command, index }) => `${command.text}@${index}`),
              Stream.take(5),
              Stream.runCollect,
              Effect.forkChild({ startImmediately: true })
            )
        )
        // Each reader has three of its five commands, and waits for the others.
        yield* cluster.advance("200 millis")
        for (const reader of readers) assert.isUndefined(reader.pollUnsafe())
        for (const command of ["d", "e"]) yield* cluster.at(leader).Append({ text: command })
        const expected = ["a@2", "b@3", "c@4", "d@5", "e@6"]
        assert.deepStrictEqual(yield* cluster.drive(Fiber.joinAll(readers)), [expected, expected, expected])
      })
  )

  clusterTest("committed begins at the given index, which may be in the future", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      for (const command of ["a", "b", "c"]) yield* cluster.at().Append({ text: command })
      const node = cluster.node(cluster.nodeIds[0]!)
      const firstTextFrom = (from: number) =>
        node.committed({ from: logIndex(from) }).pipe(
          Stream.map(({ command }) => command.text),
          Stream.take(1),
          Stream.runCollect
        )
      // The log has "a", "b" and "c" at the indexes 2 to 4.
      assert.deepStrictEqual(yield* cluster.drive(firstTextFrom(3)), ["b"])
      // "d" will get the index 5, and "e" the index 6.
      const later = yield* Effect.forkChild(firstTextFrom(6), { startImmediately: true })
      yield* cluster.at().Append({ text: "d" })
      yield* cluster.at().Append({ text: "e" })
      assert.deepStrictEqual(yield* cluster.drive(Fiber.join(later)), ["e"])
    })
  )

  clusterTest("committed emits all commands of a long log", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const commands = Array.from({ length: 2000 }, (_, i) => `${i}`)
      yield* cluster.drive(
        Effect.forEach(commands, (text) => cluster.methods(leader).Append({ text }), {
          concurrency: "unbounded"
        })
      )
      const all = cluster
        .node(leader)
        .committed({ from: logIndex(0) })
        .pipe(
          Stream.map(({ command }) => command.text),
          Stream.take(commands.length),
          Stream.runCollect
        )
      assert.deepStrictEqual(yield* cluster.drive(all), commands)
    })
  )
})

describe("the status", () => {
  clusterTest("status has the node's role, term, leader, indexes and members", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "x" })
      yield* cluster.advance("200 millis")
      for (const nodeId of cluster.nodeIds) {
        const status = yield* cluster.node(nodeId).status
        assert.deepInclude(status, {
          nodeId,
          leader,
          role: nodeId === leader ? "Leader" : "Follower",
          term: cluster.state(leader).currentTerm,
          commitIndex: logIndex(2),
          appliedIndex: logIndex(2),
          lastIndex: logIndex(2)
        })
        assert.deepStrictEqual(
          status.membership.voters.map((voter) => voter.id),
          cluster.nodeIds
        )
      }
    })
  )

  clusterTest(
    "statusChanges reports each new leader, and the time without one in between",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const observer = cluster.nodeIds[0]!
        const leaders = Stream.map(cluster.node(observer).statusChanges, ({ leader }) => leader)
        const seen = yield* record(Stream.changes(leaders))
        const first = yield* cluster.awaitLeader()
        yield* cluster.until("it knows the leader", () => seen.at(-1) === first)
        assert.deepStrictEqual(seen, [null, first])

        // The first leader of a new cluster is n1, the observer. It must keep running, so it is isolated, not
        // killed.
        assert.strictEqual(first, observer)
        cluster.network.isolate(observer)
        const others = cluster.nodeIds.filter((nodeId) => nodeId !== observer)
        const second = yield* cluster.awaitLeader({ among: others })
        cluster.network.heal()
        yield* cluster.until("it knows the leader", () => seen.at(-1) === second)
        assert.deepStrictEqual(seen, [null, first, null, second])
      })
  )

  clusterTest(
    "statusChanges begins with the current status, ends with the newest, and repeats none",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        // Watch n2, because n1 has begun its election before anybody can subscribe.
        const node = cluster.node(cluster.nodeIds[1]!)
        const seen = yield* record(Stream.map(node.statusChanges, describeStatus))
        yield* cluster.awaitLeader()
        yield* cluster.advance("300 millis")
        assert.strictEqual(seen[0], "Follower in term 0, leader null")
        assert.strictEqual(seen.at(-1), describeStatus(yield* node.status))
        assert.strictEqual(new Set(seen).size, seen.length, "no status is emitted twice")

        // A command changes neither role, term nor leader, so nothing is emitted.
        const before = seen.length
        yield* cluster.at().Append({ text: "x" })
        assert.strictEqual(seen.length, before)
      })
  )

  clusterTest(
    "statusChanges fails with StorageFailure when the disk of a leader has failed",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const node = cluster.node(leader)
        const roles: Array<string> = []
        const watch = yield* Effect.forkChild(
          Effect.flip(
            Stream.runForEach(node.statusChanges, ({ role }) => Effect.sync(() => roles.push(role)))
          ),
          { startImmediately: true }
        )
        // The command makes the leader write to its disk.
        yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
        yield* Effect.ignore(cluster.drive(cluster.methods(leader).Append({ text: "x" })))

        assert.strictEqual(
          specificOf((yield* cluster.drive(Fiber.join(watch))).reason)._tag,
          "StorageFailure"
        )
        assert.deepStrictEqual(roles, ["Leader", "Shutdown"])
        assert.deepInclude(yield* node.status, { role: "Shutdown", leader: null })
      })
  )

  clusterTest("statusChanges ends with the role Shutdown when the node is closed", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const only = yield* cluster.awaitLeader()
      const last = yield* Effect.forkChild(Stream.runLast(cluster.node(only).statusChanges), {
        startImmediately: true
      })
      yield* cluster.stop(only)
      const status = Option.getOrThrow(yield* cluster.drive(Fiber.join(last)))
      assert.deepInclude(status, { role: "Shutdown", leader: null })
    })
  )
})

clusterTest(
  "the effect `failure` completes neither while the node runs without errors, nor when it is closed",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const only = yield* cluster.awaitLeader()
      const failure = yield* Effect.forkChild(cluster.node(only).failure, { startImmediately: true })
      yield* cluster.advance("5 seconds")
      yield* cluster.stop(only)
      yield* cluster.advance("5 seconds")
      assert.isUndefined(failure.pollUnsafe())
      yield* Fiber.interrupt(failure)
    })
)
