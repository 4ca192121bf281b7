/** Work that a node can do without fails before it takes the disk's reserve, and the node goes on. */
import { diskReserveBytes } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as NodeFs from "node:fs"
import { onDisk } from "../../src/internal/files/Files.ts"
import * as BuiltIns from "../../src/internal/sql/BuiltIns.ts"
import { QueryRuns } from "../../src/internal/sql/QueryRuns.ts"
import type { ReadSql } from "../../src/internal/sql/Sql.ts"
import * as Stopwatch from "../../src/internal/sql/Stopwatch.ts"
import { books, makeClub } from "../support/Club.ts"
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
  return { directory, files: yield* withSchema(onDisk()).open(directory) }
})

describe("on the event loop", () => {
  const sort = "SELECT count(*) AS n FROM (SELECT 1 FROM rows GROUP BY id || value)"
  const recursion = "WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 100) SELECT count(*) AS n FROM n"

  /** 100 rows that are not committed yet. Each reading of the stopwatch takes a millisecond. */
  const start = Effect.gen(function* () {
    const { files } = yield* openFiles
    for (let row = 0; row < 100; row++) addRow(files)
    let millis = 0
    onTestFinished(Stopwatch.replace(() => millis++))
    const query = <A>(read: (sql: ReadSql) => A) => files.state.query(read, Infinity, { name: "Report" })
    return { files, query, ask: (text: string) => query((sql) => sql.execute(text)) }
  })

  it.effect.each([sort, recursion])(
    "a query ends at the reserve, and the open transaction stays: %s",
    (text) =>
      Effect.gen(function* () {
        const { ask, files } = yield* start
        const statfs = shrinkDisk(diskReserveBytes + 10 * mebibyte, mebibyte)
        expect(() => ask(text)).toThrow(/The query Report was ended.*64 MiB are reserved for the log/)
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
      files.state.continued = new QueryRuns(false, "there is no child")
      expectFailure((sql) => sql.execute(sort))
    })
  )

  it.effect(
    "within the reserve, a sort is answered if it takes no space and half of the reserve is left",
    () =>
      Effect.gen(function* () {
        const { ask } = yield* start
        shrinkDisk(diskReserveBytes / 2, 0)
        expect(ask(sort)).toEqual([{ n: 100 }])
        shrinkDisk(diskReserveBytes - mebibyte, 100_000)
        expect(() => ask(sort)).toThrow("nearly full")
        shrinkDisk(diskReserveBytes / 2 - 1, 0)
        expect(() => ask(sort)).toThrow("nearly full")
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

  it.live("a query is not begun when half of the reserve is gone", () =>
    Effect.gen(function* () {
      const club = yield* start
      shrinkDisk(diskReserveBytes / 2 - 1, 0)
      expect((yield* Effect.flip(club.Read(slow))).reason).toMatchObject(outOfSpace)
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
        return new Worker(new URL(String(program).replace(",", `,${encodeURIComponent(fillDisk)}`)), options)
      })
      expect((yield* Effect.flip(files.export(Effect.void))).message).toContain("too full for a copy")
      expect(namesIn(directory)).toEqual(filesOf(0))
      started.mockRestore()
      yield* commitRow(files)
      yield* files.export(Effect.void)
    })
  )

  it.effect("is not checked any further when the disk is down to the reserve", () =>
    Effect.gen(function* () {
      const { files } = yield* openFiles
      yield* commitRow(files)
      const copy = yield* files.export(Effect.void)
      restoreLater()
      vi.spyOn(NodeFs.promises, "statfs").mockResolvedValue(toStats(diskReserveBytes - 1))
      // Virtual time passes, and the mock answers, before the check's thread can reply.
      const checking = yield* Effect.forkChild(Effect.flip(copy.checkIntegrity!), { startImmediately: true })
      yield* TestClock.adjust("1 second")
      expect((yield* Fiber.join(checking)).message).toContain("too full")
    })
  )
})
