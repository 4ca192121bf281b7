/**
 * Limits: a call above a limit fails immediately and without an effect, and calls succeed again when the load
 * is lower.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import { type CommandTooLarge, type RaftError, specificOf } from "../../../src/RaftError.ts"
import { clusterTest, drainApplyCh, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

const journal = (all: ReadonlyArray<string>) => all

/** How many of `count` calls made at once were refused because of `bound`; the others succeed. */
const refusedOf = <A>(
  cluster: JournalCluster,
  count: number,
  bound: string,
  call: Effect.Effect<A, RaftError>
) =>
  Effect.gen(function* () {
    const calls = yield* Effect.forEach(Array.from({ length: count }), () =>
      Effect.forkChild(Effect.exit(Effect.flip(call)), { startImmediately: true })
    )
    const exits = yield* cluster.drive(Fiber.joinAll(calls))
    const errors = exits.flatMap((exit) => (exit._tag === "Success" ? [exit.value] : []))
    for (const error of errors) {
      assert.deepInclude(error.reason, { _tag: "Overloaded", bound })
      assert.strictEqual(error.outcome, "none")
    }
    return errors.length
  })

clusterTest(
  "proposals beyond maxQueuedRequests fail with Overloaded",
  { size: 1, config: { maxQueuedRequests: 4 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const propose = cluster.methods(leader).Append({ text: "x" })
      assert.strictEqual(yield* refusedOf(cluster, 7, "maxQueuedRequests", propose), 3)
      assert.strictEqual((yield* cluster.read(journal)).length, 4)
      assert.strictEqual(yield* cluster.at().Append({ text: "later" }), 4)
    })
)

clusterTest(
  "reads beyond maxQueuedRequests fail with Overloaded",
  { size: 1, config: { maxQueuedRequests: 4 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const read = cluster.node(leader).read(journal)
      assert.strictEqual(yield* refusedOf(cluster, 10, "maxQueuedRequests", read), 6)
      assert.deepStrictEqual(yield* cluster.read(journal), [])
    })
)

const command = new Uint8Array(100)

serviceClusterTest(
  "start fails with Overloaded while the service is behind",
  { size: 1, config: { maxUncommittedBytes: 1000 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const { applyCh, start } = cluster.local(leader)
      const { index } = yield* start(new Uint8Array(1000))
      yield* cluster.until("it is committed", () => cluster.state(leader).commitIndex === index)
      const { reason } = yield* Effect.flip(start(command))
      assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxUncommittedBytes" })
      yield* Effect.replicateEffect(Queue.take(applyCh), index)
      yield* cluster.advance("1 millis")
      yield* start(command)
    })
)

serviceClusterTest(
  "a follower whose service is behind still says that it does not lead",
  { size: 3, config: { maxUncommittedBytes: 1000 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const { index } = yield* cluster.local(leader).start(new Uint8Array(1000))
      for (const follower of cluster.nodeIds.filter((nodeId) => nodeId !== leader)) {
        yield* cluster.until("it is committed", () => cluster.state(follower).commitIndex === index)
        const { reason } = yield* Effect.flip(cluster.local(follower).start(command))
        assert.strictEqual(reason._tag, "NotLeader")
      }
    })
)

serviceClusterTest(
  "commands beyond maxUncommittedBytes fail with Overloaded",
  { size: 3, config: { maxUncommittedBytes: 1000 }, app: drainApplyCh },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      for (const nodeId of followers) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const { readIndex, start } = cluster.local(leader)
      let taken = 0
      const error = yield* Effect.gen(function* () {
        for (taken = 0; taken < 100; taken++) yield* start(command)
        return assert.fail("no bound")
      }).pipe(Effect.flip)
      assert.deepInclude(error.reason, { _tag: "Overloaded", bound: "maxUncommittedBytes", limit: 1000 })
      assert.isAtMost(taken, 10)

      // Reads are not held up, and writes continue as soon as something commits.
      assert.strictEqual<number>(yield* cluster.drive(readIndex), 1)
      for (const nodeId of followers) yield* cluster.disk.release(cluster.ownerOf(nodeId))
      yield* cluster.until("they commit", () => cluster.state(leader).commitIndex === taken + 1)
      assert.strictEqual<number>((yield* start(command)).index, taken + 2)
    })
)

clusterTest(
  "a command larger than maxCommandBytes fails with CommandTooLarge",
  { size: 3, config: { maxCommandBytes: 100 } },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) {
        const { reason, outcome } = yield* Effect.flip(
          cluster.methods(nodeId).Append({ text: "x".repeat(101) })
        )
        assert.deepInclude(specificOf(reason), { _tag: "CommandTooLarge", maxBytes: 100 })
        assert.isAbove((specificOf(reason) as CommandTooLarge).bytes, 100)
        assert.strictEqual(outcome, "none")
      }
      assert.strictEqual(yield* cluster.at().Append({ text: "x".repeat(80) }), 0)
    })
)

serviceClusterTest(
  "start fails with CommandTooLarge on every node from one byte above maxCommandBytes",
  { size: 3, config: { maxCommandBytes: 100 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) {
        const { reason, outcome } = yield* Effect.flip(cluster.local(nodeId).start(new Uint8Array(101)))
        assert.deepInclude(specificOf(reason), { _tag: "CommandTooLarge", bytes: 101, maxBytes: 100 })
        assert.strictEqual(outcome, "none")
      }
      assert.strictEqual<number>((yield* cluster.local(leader).start(new Uint8Array(100))).index, 2)
    })
)

clusterTest("a command that does not fit its schema fails with InvalidCommand", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const notAString = 17 as unknown as string
    const { reason, outcome, message } = yield* Effect.flip(
      cluster.methods(leader).Append({ text: notAString })
    )
    assert.strictEqual(specificOf(reason)._tag, "InvalidCommand")
    assert.strictEqual(outcome, "none")
    assert.match(message, /Expected (a )?string/)
    assert.deepStrictEqual(yield* cluster.read(journal), [])
  })
)

clusterTest(
  "a follower that is far behind receives at most maxInflightEntries entries at a time",
  { size: 3, config: { maxInflightEntries: 8, maxAppendBytes: 100 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const slow = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.disk.hang(cluster.ownerOf(slow))
      yield* cluster.advance("20 millis")
      const held = cluster.state(slow).log.lastIndex
      for (let i = 0; i < 50; i++) yield* cluster.at(leader).Append({ text: `${i}` })
      assert.isAtMost(cluster.state(slow).log.lastIndex - held, 8)
      yield* cluster.disk.release(cluster.ownerOf(slow))
      yield* cluster.until(
        "it catches up",
        () => cluster.applied(slow).length === cluster.applied(leader).length
      )
    })
)
