/** The workers of examples/workers during a long migration. On virtual time, only a spy can make it long. */
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { assert, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { migrations } from "../../examples/workers/migrations.ts"
import * as Released from "../../examples/workers/Pool.ts"
import { work } from "../../examples/workers/Worker.ts"

const { Pool } = Released
const addIndex = "CREATE INDEX events_by_time ON events (atMillis)"

/** The same module once more, with a second migration. */
const loadNextRelease = Effect.acquireUseRelease(
  Effect.sync(() => migrations.push(addIndex)),
  () => {
    const url = `${import.meta.resolve("../../examples/workers/Pool.ts")}?next`
    return Effect.promise(() => import(url) as Promise<typeof Released>)
  },
  () => Effect.sync(() => migrations.pop())
)

it.effect("no healthy worker is marked down by a migration of two minutes", () =>
  Effect.gen(function* () {
    // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
    const { prepareMigration } = DatabaseFiles.prototype
    const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration")
    spy.mockImplementation(function (this: DatabaseFiles, plan) {
      const prepared = prepareMigration.call(this, plan)
      return plan.scripts.includes(addIndex) ? Effect.andThen(prepared, Effect.sleep("2 minutes")) : prepared
    })
    onTestFinished(() => spy.mockRestore())

    const next = yield* loadNextRelease
    const upgraded = new Set<string>()
    const states = new DatabaseDisk({
      seed: "1",
      flakiness: 0,
      onEvent: () => {},
      onMisuse: (what) => assert.fail(what)
    })
    const cluster = yield* TestCluster.make(next.Pool, { size: 3, seed: "1", states }, (id) =>
      upgraded.has(id) ? next.Pool : Pool
    )
    const pool = cluster.client
    for (const name of ["ann", "bob", "cy"])
      yield* Effect.forkScoped(
        Effect.provideService(
          work(name, () => Effect.void),
          Pool,
          pool
        )
      )
    yield* cluster.advance("20 seconds")
    const leader = yield* cluster.awaitLeader()
    const { status } = cluster.raftNode(leader)
    const { term } = yield* status
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    upgraded.add(follower)
    yield* cluster.stop(follower)
    yield* cluster.drive(cluster.start(follower))
    yield* cluster.advance("90 seconds")
    assert.isDefined((yield* status).health.migration)

    yield* cluster.advance("70 seconds")
    yield* pool.Submit({ input: "a task" })
    yield* cluster.advance("2 seconds")
    assert.match(
      (yield* pool.Events({ after: null })).map(({ text }) => text).join(),
      /^\w+ has done a task$/
    )
    // An election would have hidden the standstill from a lease too.
    assert.strictEqual((yield* status).term, term)
  })
)
