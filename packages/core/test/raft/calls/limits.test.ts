/**
 * Limits: a call above a limit fails immediately and without an effect, and calls succeed again when the load is lower.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type { RaftError } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { clusterTest, clusterTestOf } from "../../../../../tests/support/ClusterTest.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { append } from "../../../../../tests/support/fixtures/Journal.ts"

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
      assert.strictEqual(yield* refusedOf(cluster, 10, "maxQueuedRequests", propose), 6)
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

let onFirst = () => {}

/** Calls `onFirst` while it applies the first command. */
class Watched extends StateMachine.Service<Watched>()("test/Watched", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (count) => {
        if (count === 0) onFirst()
        return { state: count + 1, success: count }
      }
    }
  }
}) {}

clusterTestOf(Watched)(
  "proposals fail with Overloaded while the state machine is behind",
  { size: 1, config: { maxUncommittedBytes: 1000 } },
  (cluster) =>
    Effect.gen(function* () {
      const node = cluster.node(yield* cluster.awaitLeader())
      let late: Fiber.Fiber<RaftError, unknown> | undefined
      onFirst = () => {
        late = Effect.runFork(Effect.flip(node.submit(append("while 19 others wait"))))
      }
      const submits = Array.from({ length: 20 }, () => node.submit(append("x".repeat(100))))
      yield* cluster.drive(Effect.all(submits, { concurrency: "unbounded" }))
      const { reason } = yield* Fiber.join(late!)
      assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxUncommittedBytes" })
      yield* cluster.drive(cluster.methods(node.nodeId).Append({ text: "later" }))
    })
)

clusterTestOf(Watched)(
  "a follower whose state machine is behind still says that it does not lead",
  { size: 3, config: { maxUncommittedBytes: 1000 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      const errors: Array<string> = []
      onFirst = () => {
        for (const nodeId of followers)
          Effect.runFork(
            Effect.map(Effect.flip(cluster.node(nodeId).submit(append("x"))), ({ reason }) =>
              errors.push(reason._tag)
            )
          )
      }
      const submits = Array.from({ length: 20 }, () => cluster.node(leader).submit(append("x".repeat(100))))
      yield* cluster.drive(Effect.all(submits, { concurrency: "unbounded" }))
      yield* cluster.advance("1 second")
      assert.deepStrictEqual(new Set(errors), new Set(["NotLeader"]))
    })
)

clusterTest(
  "proposals beyond maxUncommittedBytes fail with Overloaded",
  { size: 3, config: { maxUncommittedBytes: 1000 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      for (const nodeId of followers) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const node = cluster.node(leader)
      let taken = 0
      const error = yield* Effect.gen(function* () {
        for (taken = 0; taken < 100; taken++) yield* node.submit(append("x".repeat(100)))
        return assert.fail("no bound")
      }).pipe(Effect.flip)
      assert.deepInclude(error.reason, { _tag: "Overloaded", bound: "maxUncommittedBytes", limit: 1000 })
      assert.isAtMost(taken, 10)

      // Reads are not held up, and writes continue as soon as something commits.
      assert.deepStrictEqual(yield* cluster.read(journal, leader), [])
      for (const nodeId of followers) yield* cluster.disk.release(cluster.ownerOf(nodeId))
      yield* cluster.until("they commit", () => cluster.state(leader).commitIndex === taken + 1)
      assert.strictEqual(yield* cluster.at(leader).Append({ text: "later" }), taken)
    })
)

clusterTest(
  "a command larger than maxCommandBytes fails with CommandTooLarge",
  { size: 3, config: { maxCommandBytes: 100 } },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) {
        const node = cluster.node(nodeId)
        for (const call of [
          Effect.asVoid(cluster.methods(node.nodeId).Append({ text: "x".repeat(101) })),
          Effect.asVoid(node.submit(append("x".repeat(101))))
        ]) {
          const { reason, outcome } = yield* Effect.flip(call)
          assert.deepInclude(reason, { _tag: "CommandTooLarge", maxBytes: 100 })
          if (reason._tag === "CommandTooLarge") assert.isAbove(reason.bytes, 100)
          assert.strictEqual(outcome, "none")
        }
      }
      assert.strictEqual(yield* cluster.at().Append({ text: "x".repeat(80) }), 0)
    })
)

clusterTest("a command that does not fit its schema fails with InvalidCommand", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const node = cluster.node(cluster.nodeIds[0]!)
    const notAString = 17 as unknown as string
    for (const call of [
      Effect.asVoid(cluster.methods(node.nodeId).Append({ text: notAString })),
      Effect.asVoid(node.submit(append(notAString)))
    ]) {
      const { reason, outcome, message } = yield* Effect.flip(call)
      assert.strictEqual(reason._tag, "InvalidCommand")
      assert.strictEqual(outcome, "none")
      assert.match(message, /Expected (a )?string/)
    }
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
