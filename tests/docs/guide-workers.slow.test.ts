/**
 * Tests that the pool of examples/workers keeps its workers through a long SQL migration. The pool marks a
 * worker down after 15 ticks of a cron without a heartbeat. A migration holds up the heartbeats, but it holds
 * up the ticks too, so it must not count as silence.
 *
 * The cluster is simulated. On virtual time a migration takes no time, so a spy makes it slow.
 */
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { assert, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { migrations } from "../../examples/workers/migrations.ts"
import * as Released from "../../examples/workers/Pool.ts"
import { work } from "../../examples/workers/Worker.ts"

const { Pool } = Released

/** The migration that the next release adds. */
const addIndex = "CREATE INDEX events_by_time ON events (atMillis)"

/**
 * Loads Pool.ts a second time, while its list of migrations has `addIndex` at the end. The query `?next`
 * makes it a different module from `Released`.
 */
const loadNextRelease = Effect.acquireUseRelease(
  Effect.sync(() => migrations.push(addIndex)),
  () => {
    const url = `${import.meta.resolve("../../examples/workers/Pool.ts")}?next`
    return Effect.promise(() => import(url) as Promise<typeof Released>)
  },
  () => Effect.sync(() => migrations.pop())
)

/** Makes the migration `addIndex` take two minutes, for the rest of the test. */
const slowDownMigration = () => {
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration")
  spy.mockImplementation(function (this: DatabaseFiles, plan) {
    const prepared = prepareMigration.call(this, plan)
    return plan.scripts.includes(addIndex) ? Effect.andThen(prepared, Effect.sleep("2 minutes")) : prepared
  })
  onTestFinished(() => spy.mockRestore())
}

it.effect("no healthy worker is marked down by a migration of two minutes", () =>
  Effect.gen(function* () {
    slowDownMigration()

    // Three nodes have simulated database files without faults. A node starts with the released pool, unless
    // its id is in `upgraded`.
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

    // Three workers register, and send heartbeats. The pool counts no ticks in a term's first 15 seconds.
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

    // One follower restarts with the next release, which starts the migration.
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    upgraded.add(follower)
    yield* cluster.stop(follower)
    yield* cluster.drive(cluster.start(follower))
    yield* cluster.advance("90 seconds")
    assert.isDefined((yield* status).health.migration)

    // Once the migration is over, a worker does a task. That is the only event, so none says "... is down".
    yield* cluster.advance("70 seconds")
    yield* pool.Submit({ input: "a task" })
    yield* cluster.advance("2 seconds")
    const events = yield* pool.Events({ after: null })
    assert.match(events.map(({ text }) => text).join(), /^\w+ has done a task$/)

    // After an election, even a plain lease would have outlived the standstill. So the test shows the benefit
    // of counting ticks only if there was none.
    assert.strictEqual((yield* status).term, term)
  })
)
