/**
 * The _disk reserve_ is the free space that a node keeps for its log. Work that the node can do without, such
 * as a query or a copy of the database, must fail before it uses up the reserve, and the node must keep
 * running.
 *
 * A query takes space when a sort or a temporary table _spills_ into a temporary file. On the event loop, a
 * SQL function that is added to the statement counts its rows and checks the free space. A slow statement
 * _moves_ to a child process, which watches the disk with a thread. See `sql/QuerySpace.ts`.
 *
 * The database files and the child process are real. The disk never really fills up: the tests fake its free
 * space, or SQLite's error for a full disk. Of the helpers in `support/Files.ts`, `addRow` inserts a row into
 * the table `rows` without a commit, and `commitRow` inserts one and commits. `files.export` makes a copy.
 */
import * as Caller from "@effect-raft/core/Caller"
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
import { bookCount, makeClub } from "../support/Club.ts"
import { command } from "../support/Commands.ts"
import * as FileCluster from "../support/FileCluster.ts"
import {
  addRow,
  commitRow,
  countRows,
  fileNamesOf,
  namesIn,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const mebibyte = 2 ** 20
/** The error for a query that has itself used up the space above the reserve. */
const outOfSpace = { _tag: "QueryTooExpensive", bound: "diskReserveBytes" }
/** The retryable error for a query that needs space on a disk that was already within its reserve. */
const nearlyFull = { _tag: "Overloaded", bound: "diskReserveBytes" }

const stats = NodeFs.statfsSync(".")
/**
 * What `statfs` reports for a large disk with this much free space. As on virtiofs, `bsize` is 256 times the
 * size of a block.
 */
const toStats = (freeBytes: number) =>
  Object.assign(stats, { bavail: freeBytes / stats.frsize, blocks: 2 ** 40, bsize: 256 * stats.frsize })

const SQLITE_FULL = 13
const makeFullDiskError = () => Object.assign(new Error("database or disk is full"), { errcode: SQLITE_FULL })

const restoreMocksAfterTest = () =>
  onTestFinished(() => {
    vi.restoreAllMocks()
  })

/**
 * Makes `statfsSync` in this thread report `firstBytes` of free space, and `lostBytesPerCheck` less at each
 * further call. Returns the spy.
 */
const fakeFreeSpace = (firstBytes: number, { lostBytesPerCheck = 0 } = {}) => {
  restoreMocksAfterTest()
  let checks = 0
  return vi.spyOn(process.getBuiltinModule("node:fs"), "statfsSync").mockImplementation(() => {
    const freeBytes = firstBytes - lostBytesPerCheck * checks
    checks += 1
    return toStats(freeBytes)
  })
}

/** Makes `statfsSync` report `freeBytes` in each worker thread that starts from now on. Returns the spy. */
const fakeFreeSpaceInNewThreads = (freeBytes: number) => {
  restoreMocksAfterTest()
  const threads = process.getBuiltinModule("node:worker_threads")
  const { Worker } = threads
  const replaceStatfs = `process.getBuiltinModule("node:fs").statfsSync = () => (${JSON.stringify(toStats(freeBytes))});`
  return vi.spyOn(threads, "Worker").mockImplementation(function (program, options) {
    const patched = `${replaceStatfs} await import(${JSON.stringify(program)})`
    return new Worker(new URL(`data:text/javascript,${encodeURIComponent(patched)}`), options)
  })
}

/** Opens a new database with the empty table `rows`, without a node. */
const openFiles = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  return { directory, files: yield* withSchema(databasePort()).open(directory) }
})

describe("on the event loop", () => {
  /** The state of a query that is not live. A `blocker` is a reason why it cannot use the child process. */
  const makeRuns = (blocker?: string) => {
    const isLive = false
    return new QueryRuns(isLive, blocker)
  }

  /** The queries have no limit on their rows, so that only the disk can end them. */
  const noRowLimit = Infinity

  // Both may spill, and both count to 100.
  const sort = "SELECT count(*) AS n FROM (SELECT 1 FROM rows GROUP BY id || value)"
  const recursion = "WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 100) SELECT count(*) AS n FROM n"

  /**
   * Opens a database with 100 rows in an open transaction. `query` runs a handler as the query "Report", and
   * `ask` does so for one statement.
   *
   * The free space is checked once per millisecond. Here each reading of the stopwatch takes a millisecond,
   * so even a short statement makes many checks.
   */
  const start = Effect.gen(function* () {
    const { files } = yield* openFiles
    for (let row = 0; row < 100; row++) addRow(files)
    let millis = 0
    onTestFinished(TestStopwatch.replace(() => millis++))
    const query = <A>(read: (sql: ReadSql) => A) => files.state.query(read, noRowLimit, { name: "Report" })
    return { files, query, ask: (text: string) => query((sql) => sql.execute(text)) }
  })

  /** The 11th check finds exactly the reserve, and the 12th is the first that finds less. */
  const shrinkToReserve = () =>
    fakeFreeSpace(diskReserveBytes + 10 * mebibyte, { lostBytesPerCheck: mebibyte })

  describe("the checks of free space", () => {
    it.effect.each([sort, recursion])(
      "a query that reaches the reserve fails, and the open transaction keeps its rows: %s",
      (text) =>
        Effect.gen(function* () {
          const { ask, files } = yield* start
          const statfs = shrinkToReserve()
          expect(() => ask(text)).toThrow(/The query Report was aborted.*64 MiB are reserved for the log/)
          expect(statfs).toHaveBeenCalledTimes(12)

          // With space again, the query succeeds, and a commit has the 100 rows and a new one.
          statfs.mockRestore()
          expect(ask(text)).toEqual([{ n: 100 }])
          yield* commitRow(files)
          expect(countRows(files)).toBe(101)
        })
    )

    it.effect("an operator's SQL fails when it reaches the reserve", () =>
      Effect.gen(function* () {
        const { query } = yield* start
        shrinkToReserve()
        // This built-in query runs the statements of `effect-raft sql`.
        const readAsOperator = (sql: ReadSql) => BuiltIns.queries["~SqlRead"].read(sql, { statement: sort })
        expect(() => query(readAsOperator)).toThrow(expect.objectContaining(outOfSpace))
      })
    )

    it.effect("a query that reaches the reserve fails even if its handler catches the error", () =>
      Effect.gen(function* () {
        const { query } = yield* start
        shrinkToReserve()
        let caught: unknown
        const catchError = (sql: ReadSql) => {
          try {
            sql.execute(sort)
          } catch (error) {
            caught = error
          }
        }
        expect(() => query(catchError)).toThrow(expect.objectContaining(outOfSpace))
        expect(String(caught)).toContain("nearly full")
      })
    )

    it.effect("a query that cannot use the child process fails when it reaches the reserve", () =>
      Effect.gen(function* () {
        const { ask, files } = yield* start
        files.state.earlierRuns = makeRuns("there is no child")
        shrinkToReserve()
        expect(() => ask(sort)).toThrow(expect.objectContaining(outOfSpace))
      })
    )

    it.effect(
      "within the reserve, a sort succeeds if it takes no space, and otherwise fails as retryable",
      () =>
        Effect.gen(function* () {
          const { ask } = yield* start
          fakeFreeSpace(mebibyte)
          expect(ask(sort)).toEqual([{ n: 100 }])
          fakeFreeSpace(diskReserveBytes - mebibyte, { lostBytesPerCheck: 100_000 })
          expect(() => ask(sort)).toThrow(expect.objectContaining(nearlyFull))
        })
    )

    it.effect("within the reserve, a command and an allow rule can sort if that takes no space", () =>
      Effect.gen(function* () {
        const { files } = yield* start
        const statfs = fakeFreeSpace(mebibyte)
        const outcome = command(files.state, {}, (sql) => ({ success: sql.execute(sort) }))
        expect(outcome.success).toEqual([{ n: 100 }])
        const maxRows = 1000
        expect(files.state.allow((sql) => sql.execute(sort), maxRows, {})).toEqual([{ n: 100 }])
        expect(statfs).toHaveBeenCalled()
      })
    )

    it.effect("a statement without a sort or a temporary table never checks the free space", () =>
      Effect.gen(function* () {
        const { ask } = yield* start
        const statfs = fakeFreeSpace(0)
        expect(ask("SELECT max(length(value)) AS n FROM rows")).toEqual([{ n: 1 }])
        expect(statfs).not.toHaveBeenCalled()
      })
    )
  })

  describe("the choice between the event loop and the child process", () => {
    /**
     * Runs a statement as a query, and tells whether the event loop has left it to the child process. Any
     * other failure is thrown.
     */
    const isMoved = (database: Database, text: string, runs = makeRuns()) => {
      database.earlierRuns = runs
      const result = Result.try(() => database.query((sql) => sql.execute(text), noRowLimit))
      if (runs.pending !== undefined) return true
      Result.getOrThrow(result)
      return false
    }

    // The function that counts rows and checks the free space does not see the rows of `json_each`, of a
    // table named with `main.`, or of a subquery's result. In a statement that has a bare `rowid` or `oid`,
    // it sees no table's rows. A join of such rows could spill any amount unnoticed.
    it.effect.each([
      "SELECT max(a.id) AS oid FROM rows a, rows b WHERE a.id < 3 GROUP BY a.value || b.id",
      "SELECT 1 FROM rows, json_each('[1]') a, json_each('[1]') b WHERE rows.id = 1 GROUP BY a.key || b.key",
      "SELECT 1 FROM main.rows a, main.rows b WHERE a.id < 3 ORDER BY a.id + b.id",
      "SELECT 1 FROM (SELECT id FROM rows LIMIT 3) a, (SELECT id FROM rows LIMIT 4) b ORDER BY a.id + b.id"
    ])("a sorted join of uncounted rows moves to the child process, even if that is busy: %s", (text) =>
      Effect.gen(function* () {
        const { files } = yield* start
        expect(isMoved(files.state, text)).toBe(true)

        // While the child process is busy, a query gets a trial on the event loop. This one has ample time.
        const trial = makeRuns("the child process for slow queries is busy")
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
    ])("a cheap statement that cannot spill unnoticed stays here, even on a nearly full disk: %s", (text) =>
      Effect.gen(function* () {
        const { files } = yield* start
        fakeFreeSpace(mebibyte)
        expect(isMoved(files.state, text)).toBe(false)
      })
    )

    // The rows of one table are no larger than the database, but a sort may write them twice.
    it.effect.each([
      "SELECT rowid FROM rows ORDER BY -id",
      "SELECT rowid FROM rows WHERE value IN ('a', 'b', 'c') ORDER BY -id",
      "SELECT rowid FROM rows WHERE -id IN (SELECT value FROM json_each('[1]')) ORDER BY -id"
    ])(
      "an uncounted sort of one table moves only if twice the database does not fit above the reserve: %s",
      (text) =>
        Effect.gen(function* () {
          const { files } = yield* start
          files.state.db.exec("CREATE INDEX by_value ON rows (value)")
          const enoughBytes = diskReserveBytes + 2 * files.state.usedBytes()
          fakeFreeSpace(enoughBytes)
          expect(isMoved(files.state, text)).toBe(false)
          fakeFreeSpace(enoughBytes - 1)
          expect(isMoved(files.state, text)).toBe(true)
        })
    )
  })

  describe("a disk that fills up before a check notices", () => {
    /**
     * Makes the next run of `sort` fail as on a full disk, where SQLite also rolls back the open transaction.
     * `sort` must have run before, because only then has its counting (`metered`) form been prepared.
     */
    const fillDiskOnce = ({ db, statements }: Database) => {
      restoreMocksAfterTest()
      vi.spyOn(statements.get(sort, undefined).metered!, "iterate").mockImplementationOnce(() => {
        if (db.isTransaction) db.exec("ROLLBACK")
        throw makeFullDiskError()
      })
    }

    it.effect("if a read fills the disk while no transaction is open, only that read fails", () =>
      Effect.gen(function* () {
        const { ask, files } = yield* start
        yield* commitRow(files)
        // `commitRow` may have begun the next transaction.
        files.state.commit()
        ask(sort)
        fillDiskOnce(files.state)
        fakeFreeSpace(2 * diskReserveBytes)
        expect(() => ask(sort)).toThrow(expect.objectContaining(outOfSpace))

        // The database still works. It has the first 100 rows, and one from each `commitRow`.
        yield* commitRow(files)
        expect(ask(sort)).toEqual([{ n: 102 }])
      })
    )

    it.effect(
      "if a read fills the disk and loses the open transaction, the node stops and names the query",
      () =>
        Effect.gen(function* () {
          const { ask, files } = yield* start
          ask(sort)
          fillDiskOnce(files.state)
          expect(() => ask(sort)).toThrow(StorageError)
          expect((yield* Effect.flip(files.failure!)).message).toMatch(/disk is full.*statement of Report/)
        })
    )
  })
})

describe("in the child process", () => {
  const childProcess = process.getBuiltinModule("node:child_process")
  // Both visit more rows than the event loop allows. `endless` would not finish during the test.
  const slow = { text: "SELECT count(price) FROM books" }
  const endless = { text: "SELECT count(*) FROM books a, books b, books c WHERE a.id + b.id + c.id = 0" }

  /**
   * Starts a single node whose table `books` has `bookCount` rows, and returns its client. `Buy` adds rows,
   * and the query `Read` runs any statement.
   */
  const start = Effect.gen(function* () {
    const Club = makeClub()
    const cluster = yield* FileCluster.make(["n1"])
    const club = Context.get(yield* cluster.start("n1", Club), Club)
    // The migration has inserted the first book.
    yield* Caller.asServer(club.Buy({ count: bookCount - 1 }))
    restoreMocksAfterTest()
    return club
  })

  /**
   * A child process checks the real disk, which a spy in this process cannot fake. So this edits the node's
   * messages to the next child process: `floorBlocks`, the free space that a query must leave, becomes more
   * than any disk has. Returns the spy on `spawn`.
   */
  const raiseFloorOfNextChild = () => {
    const { spawn } = childProcess
    const raiseFloor = (part: unknown) =>
      typeof part === "object" && part !== null && "floorBlocks" in part
        ? { ...part, floorBlocks: Infinity }
        : part
    return vi.spyOn(childProcess, "spawn").mockImplementationOnce((...parameters) => {
      const child = spawn(...parameters)
      const send = child.send.bind(child)
      return Object.assign(child, {
        send: (message: string | Array<unknown>) =>
          send(Array.isArray(message) ? message.map(raiseFloor) : message)
      })
    })
  }

  /**
   * A slow query runs first on the node's main connection, and then again on a read-only one of its own. This
   * makes the disk full when the second connection prepares the statement `slow`. Returns the spy.
   */
  const fillDiskOnSecondConnection = () => {
    let connections = 0
    const get = Reflect.get(Statements.prototype, "get")
    return vi.spyOn(Statements.prototype, "get").mockImplementation(function (this: Statements, ...all) {
      const prepared = get.apply(this, all)
      const isFirstUseOnConnection = prepared.text === slow.text && prepared.metered === undefined
      if (!isFirstUseOnConnection) return prepared
      connections += 1
      if (connections !== 2) return prepared
      this["db"].exec("ROLLBACK")
      throw makeFullDiskError()
    })
  }

  it.live("a query that reaches the reserve gets no second attempt, and later calls succeed", () =>
    Effect.gen(function* () {
      const club = yield* start
      const spawn = raiseFloorOfNextChild()
      const { reason } = yield* Effect.flip(club.Read(endless))
      expect(reason).toMatchObject({ ...outOfSpace, method: "Read" })
      // The child process has killed itself, so a second attempt would have started another.
      expect(spawn).toHaveBeenCalledTimes(1)

      yield* club.Buy({ count: 1 })
      expect(yield* club.Read(slow)).toBe(`${bookCount + 1}`)
    }).pipe(Caller.asServer)
  )

  it.live("a query that fills the disk on its read-only connection fails, and the node continues", () =>
    Effect.gen(function* () {
      const club = yield* start
      const spy = fillDiskOnSecondConnection()
      expect((yield* Effect.flip(club.Read(slow))).reason).toMatchObject(outOfSpace)

      spy.mockRestore()
      yield* club.Buy({ count: 1 })
      expect(yield* club.Read(slow)).toBe(`${bookCount + 1}`)
    }).pipe(Caller.asServer)
  )

  it.live(
    "with less than a quarter of the reserve free, a scan succeeds, and a sort fails as retryable",
    () =>
      Effect.gen(function* () {
        const club = yield* start
        const sort = { text: "SELECT count(*) FROM (SELECT 1 FROM books GROUP BY id || '')" }
        const leastBytesForSort = diskReserveBytes / 4
        fakeFreeSpace(leastBytesForSort)
        expect(yield* club.Read(sort)).toBe(`${bookCount}`)

        fakeFreeSpace(leastBytesForSort - 1)
        expect(yield* club.Read(slow)).toBe(`${bookCount}`)
        expect((yield* Effect.flip(club.Read(sort))).reason).toMatchObject(nearlyFull)
      }).pipe(Caller.asServer)
  )
})

describe("a copy of the database", () => {
  it.effect("fails and is removed if the disk reaches the reserve while it is written", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openFiles
      yield* commitRow(files, 10 * mebibyte)

      // A worker thread writes the copy. Only new threads see a full disk, so the check that the node makes
      // before the copy still passes.
      const workerSpy = fakeFreeSpaceInNewThreads(diskReserveBytes - 1)
      expect((yield* Effect.flip(files.export(Effect.void))).message).toContain("too full for a copy")
      // Only the database and its WAL files are left.
      const generation = 0
      expect(namesIn(directory)).toEqual(fileNamesOf(generation))

      // With space again, a commit and a copy succeed.
      workerSpy.mockRestore()
      yield* commitRow(files)
      yield* files.export(Effect.void)
    })
  )

  it.effect(
    "has its integrity check ended at the reserve, and a later read of it says that the disk is too full",
    () =>
      Effect.gen(function* () {
        const { directory, files } = yield* openFiles
        yield* commitRow(files)
        const copy = yield* files.export(Effect.void)
        restoreMocksAfterTest()
        vi.spyOn(NodeFs.promises, "statfs").mockResolvedValue(toStats(diskReserveBytes - 1))
        // The free space is read once a second during the check. Virtual time passes, and the mock answers,
        // before the check's thread can reply.
        const checking = yield* Effect.forkChild(Effect.flip(copy.checkIntegrity!), {
          startImmediately: true
        })
        yield* TestClock.adjust("1 second")
        expect((yield* Fiber.join(checking)).message).toContain("too full")

        // An interrupted check empties the copy, but only if its statement has begun. That depends on the
        // timing of its thread, so the test makes sure that the copy is empty.
        NodeFs.truncateSync(`${directory}/state.export-1`)
        expect((yield* Effect.flip(copy.read(copy.sizeBytes - 1, 1))).message).toContain("too full")
      })
  )
})
