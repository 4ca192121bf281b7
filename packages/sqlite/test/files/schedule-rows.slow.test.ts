/**
 * A SQL machine keeps its _schedule_, which has its timers, jobs and crons, as rows of the internal table
 * `raft_rows_schedule`. The first three tests run a node, on virtual time or with real files. The others use
 * an in-memory database directly.
 */
import { Backup, RaftNode, StateMachine } from "@effect-raft/core"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Schema } from "effect"
import { layerWebCrypto } from "effect/crypto/Digest"
import { isUnreadable } from "../../src/internal/files/FileErrors.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as FileCluster from "../support/FileCluster.ts"

/**
 * `Plan` sets `count` timers with the keys "0", "1" and so on, all due in a minute. `Fired` returns the
 * numbers of those that have fired, in that order.
 */
class Timers extends SqlMachine.Service<Timers>()("test/Timers", {
  migrations: ["CREATE TABLE fired (number INTEGER)"],
  commands: {
    Plan: {
      payload: { count: Schema.Int },
      apply: (_, { count }, meta) => {
        for (let number = 0; number < count; number++)
          meta.schedule("Fire", { number }, { after: "1 minute", key: `${number}` })
      }
    },
    Cancel: { payload: { key: Schema.String }, apply: (_, { key }, meta) => meta.cancel(key) },
    Fire: {
      payload: { number: Schema.Int },
      apply: (sql, { number }) => {
        sql.run`INSERT INTO fired VALUES (${number})`
      }
    }
  },
  queries: {
    Fired: {
      success: Schema.Array(Schema.Int),
      read: (sql) => sql.all`SELECT number FROM fired ORDER BY rowid`.map((row) => Number(row["number"]))
    }
  }
}) {}

it.effect(
  "a schedule that fills the disk quota cannot grow, but its timers can be cancelled, and fire in order",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Timers, { size: 1, config: { diskQuotaBytes: "50 KiB" } })
      const timers = cluster.client(Timers)
      // 300 timers exceed the quota, which the leader notices within a second.
      yield* timers.Plan({ count: 300 })
      yield* cluster.advance("1 second")
      // This would replace the 300 timers, and add one.
      expect(yield* Effect.flip(timers.Plan({ count: 301 }))).toMatchObject({ reason: { resource: "disk" } })

      yield* timers.Cancel({ key: "299" })
      yield* cluster.advance("61 seconds")
      expect(yield* timers.Fired()).toEqual(Array.from({ length: 299 }, (_, number) => number))
    })
)

it.live("timers are in the database of a backup, and can be cancelled by their keys after a restart", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(["n1"])
    const started = yield* cluster.start("n1", Timers)
    yield* Context.get(started, Timers).Plan({ count: 3 })

    // Take a backup, and check that it loads.
    const snapshot = yield* Effect.scoped(
      Effect.gen(function* () {
        const leader = yield* cluster.leader
        const { bytes } = yield* leader.backup
        const opened = yield* Backup.open(bytes)
        yield* Backup.load(opened, [Timers])
        return opened.header.snapshot
      })
    )
    // `scheduleBytes` is the size of a schedule that is stored outside of the database.
    expect(snapshot.machines).toMatchObject([
      { scheduleBytes: 0, scheduleRows: [{ name: "Fire", count: 3 }] }
    ])

    const restarted = yield* cluster.start("n1", Timers)
    yield* Context.get(restarted, Timers).Cancel({ key: "1" })
    const items = yield* Context.get(restarted, RaftNode.RaftNode).scheduled()
    expect(items.map(({ key }) => key)).toEqual(["0", "2"])
  }).pipe(Effect.provide(layerWebCrypto))
)

/** `Send` schedules jobs for which the test has a handler that always fails. */
class Mails extends SqlMachine.Service<Mails>()("test/Mails", {
  migrations: ["CREATE TABLE unused (number INTEGER)"],
  jobs: { Mail: { payload: {} } },
  commands: {
    Send: {
      payload: { count: Schema.Int },
      apply: (_, { count }, meta) => {
        for (let number = 0; number < count; number++) meta.schedule("Mail", {})
      }
    }
  }
}) {}

it.effect("the status counts all failing jobs, also after a restart from a snapshot", () =>
  Effect.gen(function* () {
    // The long wait keeps the jobs from failing again after the restart.
    const failure = new StateMachine.RetryAfter({ message: "down", after: "1 day" })
    const app = Mails.layerJobs({ Mail: () => Effect.fail(failure) })
    const cluster = yield* RaftTest.make(Mails, { size: 1, app })
    const readSchedule = Effect.gen(function* () {
      const { machines } = yield* cluster.node(yield* cluster.awaitLeader()).status
      return machines[0]!.schedule
    })
    // A status reads only 100 jobs of a name.
    yield* cluster.client(Mails).Send({ count: 120 })
    yield* cluster.advance("5 seconds")
    const expected = { failingJobs: 120, mostFailed: { name: "Mail", attempts: 1 } }
    expect(yield* readSchedule).toMatchObject(expected)

    yield* cluster.drive(cluster.node("n1").takeSnapshot)
    yield* cluster.restart("n1")
    expect(yield* readSchedule).toMatchObject(expected)
  })
)

/** A database whose schedule has one row, with the id "a" and the key "k". */
const withOneRow = () => {
  const database = inMemory([])
  database.schedule.insert({ id: "a", key: "k", group: "g", dueMillis: 1, value: Uint8Array.of(1) })
  return database
}

it.each(["value = x'02'", "value = NULL", "due = 2", "key = 'l'", "grp = 'h'"])(
  "a row that was changed to %s alters the digest, and is reported as damage",
  (change) => {
    const database = withOneRow()
    const digest = Digest.compute(database.db)
    database.db.exec(`UPDATE raft_rows_schedule SET ${change}`)
    expect(Digest.compute(database.db)).not.toBe(digest)

    // In a node, `onFault` stops the node. It returns the error that the read should throw.
    const faults: Array<unknown> = []
    database.onFault = (cause) => {
      faults[0] = cause
      return cause
    }
    expect(() => database.schedule.get("a")).toThrow("does not match its checksum")
    expect(faults.map(isUnreadable)).toEqual([true])
  }
)

it("a query cannot read the schedule's table", () => {
  const database = withOneRow()
  expect(() => database.all`SELECT * FROM raft_rows_schedule`).toThrow("belong to the node")
})

it("a migration cannot drop the schedule's index, and one that renames a table keeps the schedule", () => {
  const database = withOneRow()
  expect(() => database.migrate(["DROP INDEX raft_rows_schedule_due"])).toThrow("belong to the node")
  database.migrate(["CREATE TABLE a (b); ALTER TABLE a RENAME TO c"])
  expect(database.schedule.withKey("k")?.id).toBe("a")
})
