/** The waits of slow queries follow `Clock`, and the time of a statement follows the stopwatch. */
import { QueryTooExpensive } from "@effect-raft/core/RaftError"
import { type QueryHost, SlowQuery } from "@effect-raft/core/unstable"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import type { Readers } from "../../src/internal/files/Wal.ts"
import * as SlowQueries from "../../src/internal/files/SlowQueries.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

const handler = { name: "Report", timeoutMillis: 10_000 }
const forkNow = Effect.forkChild({ startImmediately: true })

/** A table of 20,000 rows, each of which takes `rowMillis` to read through the view `slow`. */
const makeDatabase = Effect.fnUntraced(function* (rowMillis: number, cpuShare: number = 1) {
  const { advance } = yield* TestStopwatch.install
  const database = inMemory([
    "CREATE TABLE t (v); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO t SELECT i FROM n"
  ])
  let rows = 0
  database.db.function("read_row", () => (advance(rowMillis, cpuShare), ++rows))
  database.db.exec("CREATE VIEW slow AS SELECT read_row() AS v FROM t")
  const scan = () => database.query((sql) => sql.get`SELECT max(v) FROM slow`, Infinity, handler)
  return { advance, database, scan, rowsRead: () => rows }
})

describe("a slow statement without files", () => {
  it.effect("is answered if the stopwatch stays below queryTimeout, and its statistics have that time", () =>
    Effect.gen(function* () {
      const { database, rowsRead, scan } = yield* makeDatabase(0.25)
      scan()
      expect(database.stats.list(1)).toMatchObject([{ calls: 1, totalMillis: rowsRead() / 4 }])
    })
  )

  it.effect("ends when the stopwatch passes queryTimeout, although virtual time stands still", () =>
    Effect.gen(function* () {
      const { rowsRead, scan } = yield* makeDatabase(1)
      expect(scan).toThrow("The query Report exceeded queryTimeout")
      // The abandoned run reads 5,000 rows, and the deadline is checked every 1,000.
      expect(rowsRead()).toBeGreaterThanOrEqual(15_000)
      expect(rowsRead()).toBeLessThan(16_100)
    })
  )

  it.effect.each([
    { cpuShare: 0.2, message: "Overloaded: the node is so busy that this query got too little CPU time" },
    { cpuShare: 0.3, message: "The query Report exceeded queryTimeout" }
  ])("with $cpuShare of a core fails with: $message", ({ cpuShare, message }) =>
    Effect.map(makeDatabase(1, cpuShare), ({ scan }) => expect(scan).toThrow(message))
  )
})

/** Slow queries on a node whose WAL is large, so that each one first tries the event loop. */
const start = Effect.gen(function* () {
  const { advance, database } = yield* makeDatabase(0)
  const readers = { isWalLarge: () => true } as Readers
  const onSlowQuery = yield* SlowQueries.make(database, () => ({ path: "unused", readers }))
  const prepared = database.statements.get("SELECT max(v) FROM t", handler)
  let queries = 0
  const refusals: Array<string> = []
  /**
   * Each query has different values. By default it finds that it cannot use the child, and runs on the event
   * loop after all.
   */
  const ask = (
    trialMillis: number,
    overrides: Partial<QueryHost<string>> = {},
    { cpuShare = 1, key = `${++queries}` } = {}
  ) => {
    const slow = { key, prepared, values: [], isFirstOnly: false }
    const query = onSlowQuery(handler, slow)
    assert(query instanceof SlowQuery)
    return query.finish<string>({
      ask: () => {
        if (database.earlierRuns!.giveUpAtMillis === Infinity) return Exit.succeed("without a trial")
        advance(trialMillis, cpuShare)
        return Exit.succeed("in a trial")
      },
      inTimeSlice: Effect.sync,
      commit: Effect.succeed(false),
      commitAgain: Effect.void,
      countRefusals: ({ bound }, _, cause) => void refusals.push(`${bound}: ${cause?.()}`),
      ...overrides
    })
  }
  const tooExpensive = Exit.fail(new QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }))
  /** Starts a query whose trial fails, and which never ends once it has the child. */
  const holdChild = Effect.gen(function* () {
    const hasChild = yield* Latch.make()
    const commit = Effect.andThen(hasChild.open, Effect.never)
    return { hasChild, fiber: yield* forkNow(Effect.flip(ask(0, { ask: () => tooExpensive, commit }))) }
  })
  return { advance, ask, holdChild, refusals }
})

describe("on virtual time", () => {
  it.effect("after a long trial the next one waits three times as long", () =>
    Effect.gen(function* () {
      const { advance, ask } = yield* start
      yield* ask(50)
      advance(1000)
      yield* TestClock.adjust(100)
      const next = yield* forkNow(ask(0))
      yield* TestClock.adjust(49)
      expect(next.pollUnsafe()).toBeUndefined()
      yield* TestClock.adjust(1)
      expect(next.pollUnsafe()).toEqual(Exit.succeed("in a trial"))
    })
  )

  it.effect("a statement whose trial has overrun gets no trial for a thousand times as long", () =>
    Effect.gen(function* () {
      const { ask } = yield* start
      yield* ask(300)
      yield* TestClock.adjust(299_999)
      expect(yield* ask(0)).toBe("without a trial")
      yield* TestClock.adjust(1)
      expect(yield* ask(0)).toBe("in a trial")
    })
  )

  it.effect("a starved trial is followed by a rest, but is not held against its statement", () =>
    Effect.gen(function* () {
      const { ask } = yield* start
      yield* ask(300, {}, { cpuShare: 0.1, key: "same" })
      const next = yield* forkNow(ask(0, {}, { key: "same" }))
      yield* TestClock.adjust(899)
      expect(next.pollUnsafe()).toBeUndefined()
      yield* TestClock.adjust(1)
      expect(next.pollUnsafe()).toEqual(Exit.succeed("in a trial"))
    })
  )

  it.effect("a query that has waited for most of queryTimeout may still run for all of it", () =>
    Effect.gen(function* () {
      const { holdChild, refusals } = yield* start
      const first = yield* holdChild
      yield* first.hasChild.await
      const second = yield* holdChild
      yield* TestClock.adjust(9000)
      yield* Fiber.interrupt(first.fiber)
      yield* second.hasChild.await
      yield* TestClock.adjust(handler.timeoutMillis - 1)
      expect(second.fiber.pollUnsafe()).toBeUndefined()
      yield* TestClock.adjust(1)
      // It has only waited for its commit, so it is not called too expensive.
      expect(yield* Fiber.join(second.fiber)).toMatchObject({ bound: "slowQueryCpuShare", isRetryable: true })
      expect(refusals).toEqual([expect.stringMatching(/^slowQueryCpuShare: .*too little CPU time/)])
    })
  )

  it.effect(
    "a query that still waits for its trial after queryTimeout is refused, and the node learns why",
    () =>
      Effect.gen(function* () {
        const { ask, holdChild, refusals } = yield* start
        const first = yield* holdChild
        yield* first.hasChild.await
        const second = yield* holdChild
        const third = yield* forkNow(Effect.flip(ask(0, { inTimeSlice: () => Effect.never })))
        yield* TestClock.adjust(1000)
        yield* Fiber.interrupt(first.fiber)
        yield* second.hasChild.await
        yield* TestClock.adjust(handler.timeoutMillis - 1000)
        expect(third.pollUnsafe()).toMatchObject({
          value: { _tag: "Overloaded", bound: "slowQueryWaitMillis" }
        })
        expect(refusals).toEqual([
          expect.stringMatching(/^slowQueryWaitMillis: .*most recently started Report/)
        ])
      })
  )
})
