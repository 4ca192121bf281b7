/** The schedule of a `SqlMachine` is rows of its database. */
import { Backup, RaftNode } from "@effect-raft/core"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Schema } from "effect"
import { layerWebCrypto } from "effect/crypto/Digest"
import { isUnreadable } from "../../src/internal/files/FileErrors.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as FileCluster from "../support/FileCluster.ts"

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
  "a schedule that fills the disk quota cannot grow, but its items can be cancelled, and fire in order",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Timers, { size: 1, config: { diskQuotaBytes: "50 KiB" } })
      const timers = cluster.client(Timers)
      yield* timers.Plan({ count: 300 })
      yield* cluster.advance("1 second")
      expect(yield* Effect.flip(timers.Plan({ count: 301 }))).toMatchObject({ reason: { resource: "disk" } })
      yield* timers.Cancel({ key: "299" })
      yield* cluster.advance("61 seconds")
      expect(yield* timers.Fired()).toEqual(Array.from({ length: 299 }, (_, at) => at))
    })
)

it.live("items are found by their keys after a restart, and a backup has them in its database", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(["n1"])
    yield* Context.get(yield* cluster.start("n1", Timers), Timers).Plan({ count: 3 })
    const backup = yield* Effect.scoped(
      Effect.gen(function* () {
        const opened = yield* Backup.open((yield* (yield* cluster.leader).backup).bytes)
        yield* Backup.load(opened, [Timers])
        return opened.header.snapshot
      })
    )
    expect(backup.machines).toMatchObject([{ scheduleBytes: 0, scheduleRows: [{ name: "Fire", count: 3 }] }])

    const restarted = yield* cluster.start("n1", Timers)
    yield* Context.get(restarted, Timers).Cancel({ key: "1" })
    const items = yield* Context.get(restarted, RaftNode.RaftNode).scheduled()
    expect(items.map(({ key }) => key)).toEqual(["0", "2"])
  }).pipe(Effect.provide(layerWebCrypto))
)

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
    const faults: Array<unknown> = []
    database.onFault = (cause) => (faults[0] = cause)
    expect(() => database.schedule.get("a")).toThrow("does not match its checksum")
    expect(faults.map(isUnreadable)).toEqual([true])
  }
)

it("queries and migrations cannot reach the rows, and other migrations keep them", () => {
  const database = withOneRow()
  expect(() => database.all`SELECT * FROM raft_rows_schedule`).toThrow("belong to the node")
  expect(() => database.migrate(["DROP INDEX raft_rows_schedule_due"])).toThrow("belong to the node")
  database.migrate(["CREATE TABLE a (b); ALTER TABLE a RENAME TO c"])
  expect(database.schedule.withKey("k")?.id).toBe("a")
})
