/** The schedule of a `SqlMachine` changes together with its rows, or not at all. */
import { RaftNode } from "@effect-raft/core"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as TestClock from "effect/testing/TestClock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: ["CREATE TABLE rows (id INTEGER PRIMARY KEY)"],
  jobs: { Mail: { payload: { id: Schema.Int } } },
  commands: {
    /** Schedules before the insert, and after it with this delay. */
    Add: {
      payload: { id: Schema.Int, after: Schema.Int, catches: Schema.Boolean },
      apply: (sql, { after, catches, id }, meta) => {
        meta.schedule("Mail", { id })
        sql.run`INSERT INTO rows VALUES (${id})`
        const second = Result.try(() => meta.schedule("Mail", { id }, { after }))
        if (!catches) Result.getOrThrow(second)
      }
    }
  }
}) {}

const counts = Effect.all([
  Rows.Node.use((node) => node.read((sql) => sql.all`SELECT id FROM rows`.length)),
  RaftNode.RaftNode.use((node) => Effect.map(node.scheduled(), ({ length }) => length))
])

it.effect("a violated constraint and an invalid delay each undo both the rows and the items", () =>
  Effect.gen(function* () {
    const { Add } = yield* Rows
    yield* Add({ id: 1, after: 0, catches: false })
    const violated = yield* Effect.flip(Add({ id: 1, after: 0, catches: false }))
    const { message } = yield* Effect.flip(Add({ id: 2, after: 1e15, catches: false }))
    assert.strictEqual(violated._tag, "ConstraintViolated")
    assert.include(message, "after: invalid value 1000000000000000")
    assert.deepEqual(yield* counts, [1, 2])
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("a handler that catches the exception of meta.schedule keeps its row and its other item", () =>
  Effect.gen(function* () {
    yield* (yield* Rows).Add({ id: 1, after: 1e15, catches: true })
    assert.deepEqual(yield* counts, [1, 1])
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("two clusters that schedule jobs at the same index and time give them different ids", () =>
  Effect.gen(function* () {
    const scheduleTwo = Effect.gen(function* () {
      yield* (yield* Rows).Add({ id: 1, after: 0, catches: false })
      return yield* (yield* RaftNode.RaftNode).scheduled()
    }).pipe(Effect.provide(Rows.layerMemory))
    const ids = [...(yield* scheduleTwo), ...(yield* scheduleTwo)].map(({ id }) => id)
    assert.lengthOf(new Set(ids.map((id) => id.slice(0, id.lastIndexOf("-")))), 1)
    assert.lengthOf(new Set(ids), 4)
  })
)

it.effect("a timer that violates a constraint is kept as failed, logs its line, and can be retried", () => {
  class Invoices extends SqlMachine.Service<Invoices>()("test/Invoices", {
    migrations: ["CREATE TABLE invoices (id INTEGER PRIMARY KEY); INSERT INTO invoices VALUES (1)"],
    commands: {
      Plan: { apply: (_sql, _, meta) => meta.schedule("Bill", {}) },
      Bill: {
        apply: (sql) => {
          sql.run`INSERT INTO invoices VALUES (1)`
        }
      },
      Repair: {
        apply: (sql) => {
          sql.run`DELETE FROM invoices`
        }
      }
    },
    queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT id FROM invoices`.length } }
  }) {}
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const [invoices, node] = [yield* Invoices, yield* RaftNode.RaftNode]
    yield* invoices.Plan()
    yield* TestClock.adjust("1 second")
    const [item] = yield* node.scheduled({ state: "Failed" })
    assert.include(item?.lastError, "Unique constraint violated: invoices.id")
    assert.match(lines.join("\n"), /constraint violated.*schedule\.test\.ts\S*:\d+/s)

    yield* invoices.Repair()
    yield* node.retryScheduled(item!.id)
    yield* TestClock.adjust("1 second")
    assert.deepEqual([yield* invoices.Count(), yield* node.scheduled()], [1, []])
  }).pipe(
    Effect.provide(
      Layer.provide(
        Invoices.layerMemory,
        Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
      )
    ),
    RaftTest.expectFailure("the timer Bill failed")
  )
})

class Letters extends SqlMachine.Service<Letters>()("test/Letters", {
  migrations: ["CREATE TABLE rows (id INTEGER PRIMARY KEY)"],
  jobs: { Mail: { payload: { text: Schema.String } } },
  commands: {
    Send: { apply: (_sql, _, meta) => meta.schedule("Mail", { text: "x".repeat(60_000) }) }
  }
}) {}

if (includesSlow)
  it.effect("a SQL machine schedules more than the 8 MiB that a machine in memory may", () =>
    Effect.gen(function* () {
      for (let sent = 0; sent < 150; sent++) yield* (yield* Letters).Send()
      const { schedule } = yield* (yield* Letters.Node).status
      assert.strictEqual(schedule.count, 150)
      assert.isAbove(schedule.bytes, 8 * 1024 * 1024)
    }).pipe(Effect.provide(Letters.layerMemory))
  )

class Ticks extends SqlMachine.Service<Ticks>()("test/Ticks", {
  migrations: ["CREATE TABLE ticks (minute INTEGER PRIMARY KEY)"],
  crons: { hourly: { cron: Cron.parseUnsafe("0 * * * *"), run: "Tick", payload: { failsAt: 120 } } },
  commands: {
    Tick: {
      payload: { failsAt: Schema.Int },
      apply: (sql, { failsAt }, meta) => {
        const minute = Math.floor(meta.timestampMillis / 60_000)
        sql.run`INSERT INTO ticks VALUES (${minute})`
        if (minute === failsAt) throw new Error("as asked")
      }
    }
  }
}) {}

it.effect("a cron of a SQL machine continues after a run that has thrown", () =>
  Effect.gen(function* () {
    yield* TestClock.adjust("250 minutes")
    const rows = yield* Ticks.Node.use((node) => node.read((sql) => sql.all`SELECT minute FROM ticks`))
    assert.deepEqual(
      rows.map(({ minute }) => minute),
      [60, 180, 240]
    )
  }).pipe(Effect.provide(Ticks.layerMemory), RaftTest.expectFailure("as asked"))
)

if (includesSlow)
  it.effect("a timer that may have crashed a leader waits for a job that runs alone", () =>
    Effect.gen(function* () {
      const runs = { job: 0, timer: 0 }
      class Bell extends SqlMachine.Service<Bell>()("test/Bell", {
        migrations: ["CREATE TABLE rows (id INTEGER PRIMARY KEY)"],
        jobs: { Mail: {} },
        commands: {
          Plan: {
            apply: (_sql, _, meta) => {
              meta.schedule("Mail", {})
              meta.schedule("Ring", {})
            }
          },
          Ring: {
            apply: () => {
              runs.timer++
            }
          }
        }
      }) {}
      const Mail = () => {
        runs.job++
        return Effect.sleep("3 seconds")
      }
      const cluster = yield* RaftTest.make(Bell, {
        app: Bell.layerJobs({ Mail }),
        network: { requestDelay: [15, 15], replyDelay: [1, 1] }
      })
      const switchTimer = (method: "pauseSchedule" | "resumeSchedule") =>
        Effect.flatMap(cluster.awaitLeader(), (id) =>
          cluster.drive(cluster.node(id)[method]({ name: "Ring" }))
        )
      const awaitJob = (count: number) => cluster.until("the job runs", () => runs.job === count)
      // The isolation drops the entries that are in transit.
      const crash = Effect.flatMap(cluster.awaitLeader(), (id) =>
        Effect.all([
          cluster.isolate(id),
          cluster.kill(id),
          cluster.awaitLeader(),
          cluster.heal,
          cluster.start(id)
        ])
      )
      yield* cluster.advance("1 second")
      yield* switchTimer("pauseSchedule")
      yield* cluster.client(Bell).Plan()
      for (const count of [1, 2]) yield* Effect.andThen(awaitJob(count), crash)
      yield* Effect.andThen(awaitJob(3), switchTimer("resumeSchedule"))
      yield* cluster.until("the timer runs", () => runs.timer === 1)
      yield* Effect.andThen(crash, switchTimer("pauseSchedule"))
      yield* Effect.andThen(awaitJob(4), switchTimer("resumeSchedule"))
      yield* cluster.advance("2 seconds")
      assert.deepEqual(runs, { job: 4, timer: 1 })
      yield* cluster.advance("2 seconds")
      assert.deepEqual(runs, { job: 4, timer: 2 })
    })
  )
