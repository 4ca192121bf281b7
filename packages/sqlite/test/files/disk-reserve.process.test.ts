/** Work that a node can do without fails before it takes the disk's reserve, and the node keeps running. */
import { StorageError } from "@effect-raft/core/RaftStorage"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as TestClock from "effect/testing/TestClock"
import * as NodeFs from "node:fs"
import { databasePort } from "../../src/internal/files/Files.ts"
import * as BuiltIns from "../../src/internal/sql/BuiltIns.ts"
import type { Database } from "../../src/internal/sql/Database.ts"
import { QueryRuns } from "../../src/internal/sql/QueryRuns.ts"
import type { ReadSql } from "../../src/internal/sql/Sql.ts"
import { Statements } from "../../src/internal/sql/Statements.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { books, makeClub } from "../support/Club.ts"
import { command } from "../support/Commands.ts"
import * as FileCluster from "../support/FileCluster.ts"
import {
  addRow,
  commitRow,
  countRows,
  filesOf,
  namesIn,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const mebibyte = 2 ** 20
const outOfSpace = { _tag: "QueryTooExpensive", bound: "diskReserveBytes" }
const nearlyFull = { _tag: "Overloaded", bound: "diskReserveBytes" }
const stats = NodeFs.statfsSync(".")
const toStats = (freeBytes: number) => Object.assign(stats, { bavail: freeBytes, blocks: 2 ** 40, bsize: 1 })

const restoreLater = () => onTestFinished(() => void vi.restoreAllMocks())

/** The disk has `firstBytes` free, and `lostBytes` less at each further look. */
const shrinkDisk = (firstBytes: number, lostBytes: number) => {
  restoreLater()
  let looks = 0
  return vi
    .spyOn(process.getBuiltinModule("node:fs"), "statfsSync")
    .mockImplementation(() => toStats(firstBytes - lostBytes * looks++))
}

const openFiles = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  return { directory, files: yield* withSchema(databasePort()).open(directory) }
})

describe("on the event loop", () => {
  const sort = "SELECT count(*) AS n FROM (SELECT 1 FROM rows GROUP BY id || value)"
  const recursion = "WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 100) SELECT count(*) AS n FROM n"

  /** 100 rows that are not committed yet. Each reading of the stopwatch takes a millisecond. */
  const start = Effect.gen(function* () {
    const { files } = yield* openFiles
    for (let row = 0; row < 100; row++) addRow(files)
    let millis = 0
    onTestFinished(TestStopwatch.replace(() => millis++))
    const query = <A>(read: (sql: ReadSql) => A) => files.state.query(read, Infinity, { name: "Report" })
    return { files, query, ask: (text: string) => query((sql) => sql.execute(text)) }
  })

  it.effect.each([sort, recursion])(
    "a query ends at the reserve, and the open transaction stays: %s",
    (text) =>
      Effect.gen(function* () {
        const { ask, files } = yield* start
        const statfs = shrinkDisk(diskReserveBytes + 10 * mebibyte, mebibyte)
        expect(() => ask(text)).toThrow(/The query Report was aborted.*64 MiB are reserved for the log/)
        expect(statfs).toHaveBeenCalledTimes(12)
        statfs.mockRestore()
        expect(ask(text)).toEqual([{ n: 100 }])
        yield* commitRow(files)
        expect(countRows(files)).toBe(101)
      })
  )

  it.effect("so do an operator's SQL, a query that has no child, and one that catches the error", () =>
    Effect.gen(function* () {
      const { files, query } = yield* start
      const expectFailure = (read: (sql: ReadSql) => unknown) => {
        shrinkDisk(diskReserveBytes + 10 * mebibyte, mebibyte)
        expect(() => query(read)).toThrow(expect.objectContaining(outOfSpace))
      }
      expectFailure((sql) => BuiltIns.queries["~SqlRead"].read(sql, { statement: sort }))
      expectFailure((sql) => expect(() => sql.execute(sort)).toThrow("nearly full"))
      files.state.earlierRuns = new QueryRuns(false, "there is no child")
      expectFailure((sql) => sql.execute(sort))
    })
  )

  it.effect("within the reserve, a sort is answered if it takes no space, and is otherwise retryable", () =>
    Effect.gen(function* () {
      const { ask } = yield* start
      shrinkDisk(mebibyte, 0)
      expect(ask(sort)).toEqual([{ n: 100 }])
      shrinkDisk(diskReserveBytes - mebibyte, 100_000)
      expect(() => ask(sort)).toThrow(expect.objectContaining(nearlyFull))
    })
  )

  it.effect("within the reserve, a command and an allow rule can sort if that takes no space", () =>
    Effect.gen(function* () {
      const { files } = yield* start
      const statfs = shrinkDisk(mebibyte, 0)
      expect(command(files.state, {}, (sql) => ({ success: sql.execute(sort) })).success).toEqual([
        { n: 100 }
      ])
      expect(files.state.allow((sql) => sql.execute(sort), 1000, {})).toEqual([{ n: 100 }])
      expect(statfs).toHaveBeenCalled()
    })
  )

  /** Whether the statement is left to the child process. */
  const isMoved = (database: Database, text: string, runs = new QueryRuns(false)) => {
    database.earlierRuns = runs
    const result = Result.try(() => database.query((sql) => sql.execute(text), Infinity))
    if (runs.pending === undefined) Result.getOrThrow(result)
    return runs.pending !== undefined
  }

  it.effect.each([
    "SELECT max(a.id) AS oid FROM rows a, rows b WHERE a.id < 3 GROUP BY a.value || b.id",
    "SELECT 1 FROM rows, json_each('[1]') a, json_each('[1]') b WHERE rows.id = 1 GROUP BY a.key || b.key",
    "SELECT 1 FROM main.rows a, main.rows b WHERE a.id < 3 ORDER BY a.id + b.id",
    "SELECT 1 FROM (SELECT id FROM rows LIMIT 3) a, (SELECT id FROM rows LIMIT 4) b ORDER BY a.id + b.id"
  ])("a sorted join whose rows cannot be counted moves to the child, even if that is busy: %s", (text) =>
    Effect.gen(function* () {
      const { files } = yield* start
      expect(isMoved(files.state, text)).toBe(true)
      const trial = new QueryRuns(false, "the child process for slow queries is busy")
      trial.giveUpAtMillis = Number.MAX_VALUE
      expect(isMoved(files.state, text, trial)).toBe(true)
    })
  )

  it.effect.each([
    "SELECT id FROM rows WHERE id IN (SELECT value FROM json_each('[1, 2]')) ORDER BY value",
    "SELECT r.id FROM json_each('[1, 2]') j JOIN rows r ON r.id = j.value ORDER BY r.value",
    "SELECT j.value FROM rows r, json_each(json_array(r.id)) j GROUP BY j.value",
    "SELECT a.id FROM rows a JOIN rows b ON b.id > a.id WHERE a.id < 3 ORDER BY b.id + 1",
    "SELECT rank() OVER (PARTITION BY value ORDER BY -id) AS a, sum(id) OVER (ORDER BY value ROWS 2 PRECEDING) AS b FROM rows",
    "SELECT value FROM rows UNION SELECT id FROM rows ORDER BY 1",
    "SELECT a.rowid AS oid FROM rows a, rows b WHERE a.id < 3",
    recursion
  ])("a cheap statement stays, however full the disk is: %s", (text) =>
    Effect.gen(function* () {
      const { files } = yield* start
      shrinkDisk(mebibyte, 0)
      expect(isMoved(files.state, text)).toBe(false)
    })
  )

  it.effect.each([
    "SELECT rowid FROM rows ORDER BY -id",
    "SELECT rowid FROM rows WHERE value IN ('a', 'b', 'c') ORDER BY -id",
    "SELECT rowid FROM rows WHERE -id IN (SELECT value FROM json_each('[1]')) ORDER BY -id"
  ])("an uncounted sort of one table stays while the disk has space for the database twice: %s", (text) =>
    Effect.gen(function* () {
      const { files } = yield* start
      files.state.db.exec("CREATE INDEX by_value ON rows (value)")
      const enoughBytes = diskReserveBytes + 2 * files.state.usedBytes()
      shrinkDisk(enoughBytes, 0)
      expect(isMoved(files.state, text)).toBe(false)
      shrinkDisk(enoughBytes - 1, 0)
      expect(isMoved(files.state, text)).toBe(true)
    })
  )

  /** The next run of `sort` fails as on a full disk, where SQLite also rolls back the open transaction. */
  const fillDiskOnce = ({ db, statements }: Database) => {
    restoreLater()
    vi.spyOn(statements.get(sort, undefined).metered!, "iterate").mockImplementationOnce(() => {
      if (db.isTransaction) db.exec("ROLLBACK")
      throw Object.assign(new Error("database or disk is full"), { errcode: 13 })
    })
  }

  it.effect("a read that fills the disk unnoticed only fails itself, if no transaction is open", () =>
    Effect.gen(function* () {
      const { ask, files } = yield* start
      yield* commitRow(files)
      files.state.commit()
      ask(sort)
      fillDiskOnce(files.state)
      shrinkDisk(2 * diskReserveBytes, 0)
      expect(() => ask(sort)).toThrow(expect.objectContaining(outOfSpace))
      yield* commitRow(files)
      expect(ask(sort)).toEqual([{ n: 102 }])
    })
  )

  it.effect("a read that fills the disk and loses the open transaction stops the node, and is named", () =>
    Effect.gen(function* () {
      const { ask, files } = yield* start
      ask(sort)
      fillDiskOnce(files.state)
      expect(() => ask(sort)).toThrow(StorageError)
      expect((yield* Effect.flip(files.failure!)).message).toMatch(/disk is full.*statement of Report/)
    })
  )

  it.effect("a statement without a sort or a temporary table never looks at the disk", () =>
    Effect.gen(function* () {
      const { ask } = yield* start
      const statfs = shrinkDisk(0, 0)
      expect(ask("SELECT max(length(value)) AS n FROM rows")).toEqual([{ n: 1 }])
      expect(statfs).not.toHaveBeenCalled()
    })
  )
})

describe("in the child process", () => {
  const childProcess = process.getBuiltinModule("node:child_process")
  const slow = { text: "SELECT count(price) FROM books" }
  const endless = { text: "SELECT count(*) FROM books a, books b, books c WHERE a.id + b.id + c.id = 0" }

  const start = Effect.gen(function* () {
    const Club = makeClub()
    const club = Context.get(yield* (yield* FileCluster.make(["n1"])).start("n1", Club), Club)
    yield* club.Buy({ count: books - 1 })
    restoreLater()
    return club
  })

  it.live(
    "a query ends at the reserve without a second attempt, and later queries and commands succeed",
    () =>
      Effect.gen(function* () {
        const club = yield* start
        const { spawn } = childProcess
        // The child looks at the real disk, so the first one is told to leave more space than any disk has.
        const spawned = vi.spyOn(childProcess, "spawn").mockImplementationOnce((...parameters) => {
          const child = spawn(...parameters)
          const send = child.send.bind(child)
          const raise = (part: unknown) =>
            typeof part === "object" && part !== null && "floorBytes" in part
              ? { ...part, floorBytes: Infinity }
              : part
          return Object.assign(child, {
            send: (message: string | Array<unknown>) =>
              send(Array.isArray(message) ? message.map(raise) : message)
          })
        })
        expect((yield* Effect.flip(club.Read(endless))).reason).toMatchObject({
          ...outOfSpace,
          method: "Read"
        })
        expect(spawned).toHaveBeenCalledTimes(1)
        yield* club.Buy({ count: 1 })
        expect(yield* club.Read(slow)).toBe(`${books + 1}`)
      })
  )

  it.live("a query that fills the disk in its snapshot fails, and the node continues", () =>
    Effect.gen(function* () {
      const club = yield* start
      let connections = 0
      const get = Reflect.get(Statements.prototype, "get")
      const spy = vi.spyOn(Statements.prototype, "get").mockImplementation(function (
        this: Statements,
        ...all
      ) {
        const prepared = get.apply(this, all)
        if (prepared.text === slow.text && prepared.metered === undefined && ++connections === 2) {
          this["db"].exec("ROLLBACK")
          throw Object.assign(new Error("database or disk is full"), { errcode: 13 })
        }
        return prepared
      })
      expect((yield* Effect.flip(club.Read(slow))).reason).toMatchObject(outOfSpace)
      spy.mockRestore()
      yield* club.Buy({ count: 1 })
      expect(yield* club.Read(slow)).toBe(`${books + 1}`)
    })
  )

  it.live("on a nearly full disk a scan is answered, and a sort is refused as retryable", () =>
    Effect.gen(function* () {
      const club = yield* start
      const sort = { text: "SELECT count(*) FROM (SELECT 1 FROM books GROUP BY id || '')" }
      shrinkDisk(diskReserveBytes / 4, 0)
      expect(yield* club.Read(sort)).toBe(`${books}`)
      shrinkDisk(diskReserveBytes / 4 - 1, 0)
      expect(yield* club.Read(slow)).toBe(`${books}`)
      expect((yield* Effect.flip(club.Read(sort))).reason).toMatchObject(nearlyFull)
    })
  )
})

describe("a copy of the database", () => {
  it.effect("is ended and removed when the disk fills up while it is written", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openFiles
      yield* commitRow(files, 10 * mebibyte)
      restoreLater()
      const threads = process.getBuiltinModule("node:worker_threads")
      const { Worker } = threads
      const fillDisk = `process.getBuiltinModule("node:fs").statfsSync = () => (${JSON.stringify(toStats(diskReserveBytes - 1))});`
      const started = vi.spyOn(threads, "Worker").mockImplementation(function (program, options) {
        const patched = `${fillDisk} await import(${JSON.stringify(program)})`
        return new Worker(new URL(`data:text/javascript,${encodeURIComponent(patched)}`), options)
      })
      expect((yield* Effect.flip(files.export(Effect.void))).message).toContain("too full for a copy")
      expect(namesIn(directory)).toEqual(filesOf(0))
      started.mockRestore()
      yield* commitRow(files)
      yield* files.export(Effect.void)
    })
  )

  it.effect(
    "is not checked any further when the disk is down to the reserve, and its download says why it ends",
    () =>
      Effect.gen(function* () {
        const { directory, files } = yield* openFiles
        yield* commitRow(files)
        const copy = yield* files.export(Effect.void)
        restoreLater()
        vi.spyOn(NodeFs.promises, "statfs").mockResolvedValue(toStats(diskReserveBytes - 1))
        // Virtual time passes, and the mock answers, before the check's thread can reply.
        const checking = yield* Effect.forkChild(Effect.flip(copy.checkIntegrity!), {
          startImmediately: true
        })
        yield* TestClock.adjust("1 second")
        expect((yield* Fiber.join(checking)).message).toContain("too full")
        // The check empties the copy only if its statement has begun, which depends on the thread.
        NodeFs.truncateSync(`${directory}/state.export-1`)
        expect((yield* Effect.flip(copy.read(copy.sizeBytes - 1, 1))).message).toContain("too full")
      })
  )
})
