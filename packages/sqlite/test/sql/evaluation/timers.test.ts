/** The timers of a SQL machine run on the leader, and may throw there or crash it. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

let onBadTimer: () => void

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

it.effect("a timer that throws is failed with its error", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bells)
    yield* cluster.expectFailure("cracked")
    onBadTimer = () => assert.fail("cracked")
    yield* cluster.client(Bells).Plan()
    yield* cluster.advance("3 seconds")
    assert.strictEqual(yield* cluster.client(Bells).Count(), 2)
    for (const nodeId of cluster.nodeIds)
      expect(yield* cluster.node(nodeId).scheduled()).toMatchObject([
        { key: "bad", attempts: 1, lastError: expect.stringContaining("cracked") as string }
      ])
  })
)

if (includesSlow)
  it.effect("a timer that crashes every leader is failed, and the others of its batch run once", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bells)
      const runSync = Effect.runSyncWith(yield* Effect.context())
      const crashed: Array<string> = []
      // As in a crash, nothing leaves the leader once the handler has begun.
      onBadTimer = () => {
        const leader = cluster.nodeIds.find((id) => runSync(cluster.node(id).status).role === "Leader")!
        crashed.push(leader)
        runSync(cluster.isolate(leader))
        runSync(cluster.disk(leader).hang)
      }
      yield* cluster.client(Bells).Plan()
      for (const round of [0, 1, 2, 3]) {
        yield* cluster.until("the bad timer runs", () => crashed.length > round)
        yield* cluster.kill(crashed[round]!, "Lost")
        yield* cluster.heal
        yield* cluster.disk(crashed[round]!).repair
        yield* cluster.start(crashed[round]!)
      }
      yield* cluster.advance("5 seconds")
      assert.deepEqual([crashed.length, yield* cluster.client(Bells).Count()], [4, 2])
      expect(yield* cluster.node("n1").scheduled()).toMatchObject([{ key: "bad", attempts: 3 }])
    })
  )
