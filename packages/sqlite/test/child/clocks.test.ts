/**
 * Tests the time limits of slow queries. A query is _slow_ if one of its statements visits more than 5,000
 * rows. Its first run is then abandoned, and the statement is computed separately (see `sql/QueryRuns`).
 *
 * Two clocks are involved, and the tests move each by hand:
 *
 * - The _stopwatch_ measures how long a synchronous statement takes, and how much CPU time it gets. `advance`
 *   moves it. A query that has had less than a quarter of its time on a CPU is _starved_, and is not to
 *   blame.
 * - Effect's `Clock` governs the waits between statements. `TestClock.adjust` moves it.
 *
 * The databases are real, and in memory. A query whose turn comes starts a real child process, but never
 * sends it a statement.
 */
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

const queryTimeoutMillis = 10_000
/** The query in all tests. */
const handler = { name: "Report", timeoutMillis: queryTimeoutMillis }
const forkNow = Effect.forkChild({ startImmediately: true })

/**
 * Makes a database with a table of 20,000 rows. `scan` is a slow query that reads them all. Each row takes
 * `rowMillis` on the stopwatch, of which the share `cpuShare` is CPU time.
 */
const makeDatabase = Effect.fnUntraced(function* ({
  cpuShare = 1,
  rowMillis
}: {
  readonly rowMillis: number
  readonly cpuShare?: number
}) {
  const { advance } = yield* TestStopwatch.install
  const database = inMemory([
    "CREATE TABLE t (v); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO t SELECT i FROM n"
  ])
  let rowsRead = 0
  database.db.function("read_row", () => {
    advance(rowMillis, cpuShare)
    rowsRead += 1
    return rowsRead
  })
  database.db.exec("CREATE VIEW slow AS SELECT read_row() AS v FROM t")
  const maxQueryRows = Infinity
  const scan = () => database.query((sql) => sql.get`SELECT max(v) FROM slow`, maxQueryRows, handler)
  return { advance, database, scan, rowsRead: () => rowsRead }
})

describe("a slow statement of an in-memory database", () => {
  it.effect("is answered if the stopwatch stays below queryTimeout, and its statistics have that time", () =>
    Effect.gen(function* () {
      // All rows together take 5 seconds.
      const rowMillis = 0.25
      const { database, rowsRead, scan } = yield* makeDatabase({ rowMillis })
      scan()
      expect(database.stats.list(1)).toMatchObject([{ calls: 1, totalMillis: rowsRead() * rowMillis }])
    })
  )

  it.effect("ends when the stopwatch passes queryTimeout, although virtual time stands still", () =>
    Effect.gen(function* () {
      const { rowsRead, scan } = yield* makeDatabase({ rowMillis: 1 })
      expect(scan).toThrow("The query Report exceeded queryTimeout")
      // The abandoned run reads 5,000 rows, and the next 10,000 use up the timeout. The upper bound leaves
      // some room, because the deadline is not checked after every row.
      expect(rowsRead()).toBeGreaterThanOrEqual(15_000)
      expect(rowsRead()).toBeLessThan(16_100)
    })
  )

  // The two shares lie on either side of a quarter, so only the first query is starved.
  it.effect.each([
    { cpuShare: 0.2, message: "Overloaded: the node is so busy that this query got too little CPU time" },
    { cpuShare: 0.3, message: "The query Report exceeded queryTimeout" }
  ])("that times out with $cpuShare of a core fails with: $message", ({ cpuShare, message }) =>
    Effect.gen(function* () {
      const { scan } = yield* makeDatabase({ rowMillis: 1, cpuShare })
      expect(scan).toThrow(message)
    })
  )
})

interface QueryOptions {
  /** How long the query's trial takes on the stopwatch, if it gets one. The default is 0. */
  readonly trialMillis?: number
  /** The share of that time which is CPU time. The default is 1. */
  readonly cpuShare?: number
  /**
   * All queries have the same statement. This stands for its bound values, which by default differ each time.
   */
  readonly key?: string
  /** Replaces members of the fake `QueryHost`. */
  readonly host?: Partial<QueryHost<string>>
}

/**
 * Sets up `SlowQueries`, which finishes the slow queries of a database in files. They take turns at one child
 * process. A query that would have to wait first gets a _trial_: a short run on the event loop (see
 * `files/Trials`). The fake `readers` report a large WAL, for whose reset every query would have to wait. So
 * even a lone query gets a trial.
 */
const startSlowQueries = Effect.gen(function* () {
  const { advance, database } = yield* makeDatabase({ rowMillis: 0 })
  const readers = { isWalLarge: () => true } as Readers
  const onSlowQuery = yield* SlowQueries.make(database, () => ({ path: "unused", readers }))
  const prepared = database.statements.get("SELECT max(v) FROM t", handler)
  let queryCount = 0
  /** The refusals that were reported to the node's metrics and log, each as "bound: explanation". */
  const refusals: Array<string> = []

  /**
   * Finishes a slow query. The answer says how it was produced: "in a trial" or "without a trial".
   *
   * A fake `QueryHost` plays the node. By default it cannot commit, so a query without a trial cannot use the
   * child process, and runs on the event loop after all.
   */
  const ask = ({ cpuShare = 1, host, key, trialMillis = 0 }: QueryOptions = {}) => {
    queryCount += 1
    const statement = { key: key ?? `${queryCount}`, prepared, values: [], isFirstOnly: false }
    const query = onSlowQuery(handler, statement)
    assert(query instanceof SlowQuery)
    return query.finish<string>({
      ask: () => {
        // Only a trial has this deadline.
        const isTrial = database.earlierRuns!.giveUpAtMillis !== Infinity
        if (!isTrial) return Exit.succeed("without a trial")
        advance(trialMillis, cpuShare)
        return Exit.succeed("in a trial")
      },
      inTimeSlice: Effect.sync,
      commit: Effect.succeed(false),
      commitAgain: Effect.void,
      countRefusals: ({ bound }, _count, explain) => {
        refusals.push(`${bound}: ${explain?.()}`)
      },
      ...host
    })
  }

  const tooExpensive = Exit.fail(new QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }))
  /**
   * Starts a query that is too expensive for its trial. When it gets the child process, it opens `hasChild`,
   * and then waits forever for its commit. Its fiber succeeds with the query's error.
   */
  const holdChild = Effect.gen(function* () {
    const hasChild = yield* Latch.make()
    const commit = Effect.andThen(hasChild.open, Effect.never)
    const fiber = yield* forkNow(Effect.flip(ask({ host: { ask: () => tooExpensive, commit } })))
    return { hasChild, fiber }
  })
  return { advance, ask, holdChild, refusals }
})

describe("the waits of slow queries, on virtual time", () => {
  it.effect("after a long trial, the next trial waits for three times its duration", () =>
    Effect.gen(function* () {
      const { advance, ask } = yield* startSlowQueries
      yield* ask({ trialMillis: 50 })

      // Time on the stopwatch does not count towards the wait of 150 ms.
      advance(1000)
      yield* TestClock.adjust(100)
      const next = yield* forkNow(ask())
      yield* TestClock.adjust(49)
      expect(next.pollUnsafe()).toBeUndefined()
      yield* TestClock.adjust(1)
      expect(next.pollUnsafe()).toEqual(Exit.succeed("in a trial"))
    })
  )

  /** A trial has a limit of 100 ms. If it takes more than twice as long, it has _overrun_. */
  const overrunMillis = 300

  it.effect("a statement whose trial has overrun gets no trial for a thousand times its duration", () =>
    Effect.gen(function* () {
      const { ask } = yield* startSlowQueries
      yield* ask({ trialMillis: overrunMillis })
      yield* TestClock.adjust(1000 * overrunMillis - 1)
      expect(yield* ask()).toBe("without a trial")
      yield* TestClock.adjust(1)
      expect(yield* ask()).toBe("in a trial")
    })
  )

  it.effect(
    "if a trial has overrun because it was starved, the same query gets another after the usual wait",
    () =>
      Effect.gen(function* () {
        const { ask } = yield* startSlowQueries
        yield* ask({ trialMillis: overrunMillis, cpuShare: 0.1, key: "same" })
        const next = yield* forkNow(ask({ key: "same" }))
        yield* TestClock.adjust(3 * overrunMillis - 1)
        expect(next.pollUnsafe()).toBeUndefined()
        yield* TestClock.adjust(1)
        expect(next.pollUnsafe()).toEqual(Exit.succeed("in a trial"))
      })
  )

  it.effect("a query that has waited for most of queryTimeout may still run for all of it", () =>
    Effect.gen(function* () {
      const { holdChild, refusals } = yield* startSlowQueries

      // The second query waits behind the first for 9 of its 10 seconds.
      const first = yield* holdChild
      yield* first.hasChild.await
      const second = yield* holdChild
      yield* TestClock.adjust(9000)
      yield* Fiber.interrupt(first.fiber)
      yield* second.hasChild.await

      // Its timeout counts from the moment when it got the child process.
      yield* TestClock.adjust(queryTimeoutMillis - 1)
      expect(second.fiber.pollUnsafe()).toBeUndefined()
      yield* TestClock.adjust(1)
      // It has only waited for its commit, so it counts as starved, and not as too expensive.
      expect(yield* Fiber.join(second.fiber)).toMatchObject({ bound: "slowQueryCpuShare", isRetryable: true })
      expect(refusals).toEqual([expect.stringMatching(/^slowQueryCpuShare: .*too little CPU time/)])
    })
  )

  it.effect(
    "a query that still waits for its trial after queryTimeout is refused, and the node's log names the running query",
    () =>
      Effect.gen(function* () {
        const { ask, holdChild, refusals } = yield* startSlowQueries
        const first = yield* holdChild
        yield* first.hasChild.await
        const second = yield* holdChild
        // The trial of the third query never gets its time slice.
        const third = yield* forkNow(Effect.flip(ask({ host: { inTimeSlice: () => Effect.never } })))

        // The second query gets the child process a second later, so it outlasts the third one's deadline.
        yield* TestClock.adjust(1000)
        yield* Fiber.interrupt(first.fiber)
        yield* second.hasChild.await
        yield* TestClock.adjust(queryTimeoutMillis - 1000)
        expect(third.pollUnsafe()).toMatchObject({
          value: { _tag: "Overloaded", bound: "slowQueryWaitMillis" }
        })
        expect(refusals).toEqual([
          expect.stringMatching(/^slowQueryWaitMillis: .*most recently started Report/)
        ])
      })
  )
})
