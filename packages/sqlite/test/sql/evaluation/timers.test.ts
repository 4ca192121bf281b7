/**
 * Tests timers of a SQL machine whose handlers throw, or crash the process. Only the leader runs a SQL
 * handler, so a timer that crashes it would go on to crash each new leader, unless the cluster marks the
 * timer as failed.
 *
 * The clusters have three nodes in virtual time, and the crashes are simulated.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

/** What the handler of the timer "bad" does after it has written its row. Each test sets it. */
let onBadTimer: () => void

/** `Plan` schedules three timers for the same time. Each inserts a row, and `Count` counts the rows. */
class Bells extends SqlMachine.Service<Bells>()("test/Bells", {
  migrations: ["CREATE TABLE rung (id INTEGER PRIMARY KEY, name TEXT)"],
  commands: {
    Plan: {
      apply: (_, __, meta) => {
        for (const name of ["a", "bad", "b"]) meta.schedule("Ring", { name }, { key: name, after: 500 })
      }
    },
    Ring: {
      payload: { name: Schema.String },
      apply: (sql, { name }) => {
        sql.run`INSERT INTO rung (name) VALUES (${name})`
        if (name === "bad") onBadTimer()
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT name FROM rung`.length } }
}) {}

it.effect("a timer that throws has no effect, and every node lists it with its error", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bells)
    // Otherwise the handler's exception would fail the test.
    yield* cluster.expectFailure("cracked")
    onBadTimer = () => assert.fail("cracked")
    yield* cluster.client(Bells).Plan()
    yield* cluster.advance("3 seconds")

    // Only the rows of "a" and "b" remain.
    assert.strictEqual(yield* cluster.client(Bells).Count(), 2)
    for (const nodeId of cluster.nodeIds)
      expect(yield* cluster.node(nodeId).scheduled()).toMatchObject([
        { key: "bad", attempts: 1, lastError: expect.stringContaining("cracked") as string }
      ])
  })
)

if (includesSlow)
  it.effect(
    "a timer that crashes every leader is given up after four crashes, and the timers due with it take effect once",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Bells)
        const runSync = Effect.runSyncWith(yield* Effect.context())
        /** The leader at each run of the bad timer. */
        const crashed: Array<string> = []
        // The handler cannot kill its own node. So it cuts off the node's network and disk, after which
        // nothing leaves the node, as in a crash. The loop below then kills it.
        onBadTimer = () => {
          const leader = cluster.nodeIds.find((id) => runSync(cluster.node(id).status).role === "Leader")!
          crashed.push(leader)
          runSync(cluster.isolate(leader))
          runSync(cluster.disk(leader).hang)
        }
        yield* cluster.client(Bells).Plan()

        // The first leader runs the timer without recording that in the log. Its successors record their
        // attempts, and the third recorded crash marks the timer as failed.
        const recordedCrashes = 3
        const allCrashes = 1 + recordedCrashes
        for (let round = 0; round < allCrashes; round++) {
          yield* cluster.until("the bad timer runs", () => crashed.length > round)
          const leader = crashed[round]!
          yield* cluster.kill(leader, "Lost")
          yield* cluster.heal
          yield* cluster.disk(leader).repair
          yield* cluster.start(leader)
        }

        // The bad timer does not run again, and "a" and "b" have each written one row.
        yield* cluster.advance("5 seconds")
        assert.strictEqual(crashed.length, allCrashes)
        assert.strictEqual(yield* cluster.client(Bells).Count(), 2)
        expect(yield* cluster.node("n1").scheduled()).toMatchObject([
          { key: "bad", attempts: recordedCrashes }
        ])
      })
  )
