/**
 * Tests statements that are slow only because the database's pages are not in the page cache. The node
 * notices that from the number of blocks that its process has read from disks (see `sql/DiskReads`), and
 * reacts in two ways:
 *
 * - It _blames the disk_: it adds the statement's time to `lastHandler.diskMillis`, so that a warning about a
 *   blocked event loop can name the cause.
 * - A query's statement that still reads from the disk after 50 ms is _cold_, and _moves_: the run is
 *   abandoned, so that the child process can compute the statement, as it does a slow one (see
 *   `sql/QueryRuns`).
 *
 * The database files are real. The clock and the count of blocks are fakes, and there is no child process.
 */
import { lastHandler } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import { defaultLimits } from "../../src/internal/files/Wal.ts"
import { QueryRuns } from "../../src/internal/sql/QueryRuns.ts"
import type { ReadSql } from "../../src/SqlMachine.ts"
import { evaluate, execute, replay } from "../support/Commands.ts"
import { temporaryDirectory, withSchema } from "../support/Files.ts"

/**
 * From now on, each reading of the clock advances it by `stepMillis`, and each reading of the process's count
 * of blocks raises that by `stepBlocks`.
 */
const fakeClockAndDisk = (stepMillis: number, stepBlocks: number) => {
  const usage = process.resourceUsage()
  let blocks = 0
  const spy = vi.spyOn(process, "resourceUsage").mockImplementation(() => {
    blocks += stepBlocks
    return { ...usage, fsRead: blocks }
  })
  onTestFinished(() => spy.mockRestore())

  // The fake clock begins far ahead of the real one, by which the database has timed its earlier statements.
  let millis = 1e9
  const restoreClock = TestStopwatch.replace(() => {
    millis += stepMillis
    return millis
  })
  onTestFinished(restoreClock)
  lastHandler.diskMillis = 0
}

/** Opens a database in files with 1,000 rows. That is too few for a scan to count as slow by its rows. */
const openDatabase = Effect.gen(function* () {
  const { state } = yield* withSchema(databasePort(defaultLimits)).open(yield* temporaryDirectory)
  const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000)"
  execute(state, `${numbers} INSERT INTO rows (value) SELECT i FROM n`)
  return state
})

it.effect.each([0, 8])(
  "the slow replay of a command's writes is blamed on the disk only if it has read from it: %i blocks",
  (stepBlocks) =>
    Effect.gen(function* () {
      const database = yield* openDatabase
      // `evaluate` runs a handler as the leader does, and records its writes, which every node then replays.
      const { writes } = evaluate(database, {}, (sql) => ({ success: sql.run`UPDATE rows SET value = 1` }))
      fakeClockAndDisk(10, stepBlocks)
      replay(database, writes!)
      expect(lastHandler.diskMillis > 0).toBe(stepBlocks > 0)
    })
)

describe("a query's statement that scans 1,000 rows", () => {
  /**
   * Runs the statement once, and reports what happened to it. If it may move, it reads the clock every 32
   * rows. So it takes about 300 ms if `stepMillis` is 10, and about 30 ms if that is 1.
   */
  const scan = Effect.fnUntraced(function* (options: {
    readonly stepMillis: number
    readonly stepBlocks: number
    readonly isLive: boolean
  }) {
    const database = yield* openDatabase
    fakeClockAndDisk(options.stepMillis, options.stepBlocks)
    // With `earlierRuns`, a statement that moves is left in `runs.pending`, and the query throws.
    const runs = new QueryRuns(options.isLive)
    database.earlierRuns = runs
    const maxQueryRows = 250_000
    const result = Result.try(() =>
      database.query((sql) => sql.get`SELECT total(value) FROM rows`, maxQueryRows)
    )
    const isMoved = runs.pending !== undefined
    if (!isMoved) Result.getOrThrow(result)
    return { isMoved, isBlamedOnDisk: lastHandler.diskMillis > 0 }
  })

  it.effect("moves to the child process if it still reads from the disk after 50 ms", () =>
    Effect.gen(function* () {
      const { isMoved } = yield* scan({ stepMillis: 10, stepBlocks: 8, isLive: false })
      expect(isMoved).toBe(true)
    })
  )

  it.effect("stays on the event loop if it takes long without reading from the disk", () =>
    Effect.gen(function* () {
      const { isMoved } = yield* scan({ stepMillis: 10, stepBlocks: 0, isLive: false })
      expect(isMoved).toBe(false)
    })
  )

  it.effect("stays on the event loop if it reads from the disk, but ends within 50 ms", () =>
    Effect.gen(function* () {
      const { isMoved } = yield* scan({ stepMillis: 1, stepBlocks: 8, isLive: false })
      expect(isMoved).toBe(false)
    })
  )

  it.effect.each([0, 8])(
    "never moves in a live query, and is blamed on the disk only if it has read from it: %i blocks",
    (stepBlocks) =>
      Effect.gen(function* () {
        const outcome = yield* scan({ stepMillis: 10, stepBlocks, isLive: true })
        expect(outcome).toEqual({ isMoved: false, isBlamedOnDisk: stepBlocks > 0 })
      })
  )
})

it.effect("cold statements don't count towards the eight slow statements that a query may move", () =>
  Effect.gen(function* () {
    const database = yield* openDatabase
    fakeClockAndDisk(10, 8)
    const read = (sql: ReadSql) => {
      // Nine different cold statements.
      for (let above = 0; above < 9; above++) sql.get`SELECT total(value) FROM rows WHERE value > ${above}`
      // This one visits 20,000 rows. If it could not move any more, it would exceed `maxQueryRows`.
      const joined = sql.get<{
        n: number
      }>`SELECT count(a.value + b.value) AS n FROM rows a, rows b WHERE a.id <= 20`
      return joined?.n
    }
    const maxQueryRows = 15_000
    expect(database.query(read, maxQueryRows)).toBe(20_000)
  })
)
