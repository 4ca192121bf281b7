/**
 * Tests which error a slow query gets if its child process does not finish it. The CPU time decides: a query
 * that has had less than a quarter of `queryTimeout` on a CPU is _starved_. It is not to blame, and fails
 * with a retryable `Overloaded`. Any other query fails with `QueryTooExpensive`.
 *
 * The database file, the child process and its CPU time are real, while the node around `SlowQueries` is a
 * fake. `queryTimeout` passes on virtual time, so a test can choose how it compares to the CPU time.
 */
import { QueryTooExpensive } from "@effect-raft/core/RaftError"
import { SlowQuery } from "@effect-raft/core/unstable"
import { assert, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import type { Readers } from "../../src/internal/files/Wal.ts"
import * as SlowQueries from "../../src/internal/files/SlowQueries.ts"
import { Database } from "../../src/internal/sql/Database.ts"
import * as Children from "../../../../tests/support/fixtures/SqlChildren.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { waitUntil } from "../support/FileCluster.ts"
import { temporaryDirectory } from "../support/Files.ts"

/** It would visit 20,000³ rows. */
const endless = "SELECT max(a.v + b.v + c.v) FROM t a, t b, t c"

/** A `queryTimeout` compared to which the child process gets almost no CPU time during a test. */
const hourMillis = 3_600_000

/** The fields of the error of a starved query. */
const starved = { bound: "slowQueryCpuShare", isRetryable: true }

/**
 * Starts an endless query, and returns when its child process is up and its handler has run. The returned
 * fiber succeeds with the query's error.
 *
 * With `isChildBehind`, the child process never sees the same commit as the node, as if it were too slow to
 * follow the commits. The query then falls back to the event loop, where it exceeds `maxQueryRows`.
 */
const startQuery = Effect.fnUntraced(function* (timeoutMillis: number, { isChildBehind = false } = {}) {
  yield* TestStopwatch.install

  // The checksum in `raft_position` identifies a commit. An uncommitted change of it is seen only by `db`.
  const path = NodePath.join(yield* temporaryDirectory, "state.db")
  const db = yield* Effect.acquireRelease(
    Effect.sync(() => new DatabaseSync(path)),
    (opened) => Effect.sync(() => opened.close())
  )
  db.exec(`
    CREATE TABLE raft_position (checksum); INSERT INTO raft_position VALUES (1);
    CREATE TABLE t (v); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO t SELECT i FROM n`)
  if (isChildBehind) db.exec("BEGIN; UPDATE raft_position SET checksum = 2")

  // Make the query whose first run was abandoned at the endless statement. The fake `readers` never make it
  // wait.
  const main = new Database(db)
  const handler = { name: "Report", timeoutMillis }
  const readers = {
    isWalLarge: () => false,
    resetLargeWal: () => Effect.void,
    isApplied: yield* Latch.make(true),
    pin: Effect.void
  } as unknown as Readers
  const onSlowQuery = yield* SlowQueries.make(main, () => ({ path, readers }))
  const prepared = main.statements.get(endless, handler)
  const statement = { key: "", prepared, values: [], isFirstOnly: false }
  const query = onSlowQuery(handler, statement)
  assert(query instanceof SlowQuery)

  // Finish the query, with a fake node.
  const spawn = vi.spyOn(process.getBuiltinModule("node:child_process"), "spawn")
  onTestFinished(() => spawn.mockRestore())
  const hasHandlerRun = yield* Latch.make()
  const finished = query.finish({
    // Stands for a run of the handler. On the main connection it visits too many rows. On a snapshot it is
    // abandoned at the endless statement, which then goes to the child process.
    ask: (connection) => {
      assert(connection instanceof Database)
      hasHandlerRun.openUnsafe()
      if (connection === main) return Exit.fail(new QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }))
      connection.earlierRuns!.pending = statement
      return Exit.void
    },
    inTimeSlice: Effect.sync,
    commit: Effect.succeed(true),
    commitAgain: Effect.void,
    countRefusals: () => {}
  })
  const fiber = yield* Effect.forkChild(Effect.flip(finished))
  yield* hasHandlerRun.await
  const [result] = spawn.mock.results
  assert(result?.type === "return")
  return { child: result.value, fiber }
})

it.effect("a query that times out after a quarter of queryTimeout on a CPU is too expensive", () =>
  Effect.gen(function* () {
    const timeoutMillis = 2000
    const { child, fiber } = yield* startQuery(timeoutMillis)

    // Let the child process compute, in real time. It answers each byte on its input with its CPU time.
    let cpuMillis = 0
    child.stdout!.on("data", (line: Buffer) => {
      cpuMillis = Number.parseFloat(line.toString())
    })
    const askForCpuTime = Effect.sync(() => child.stdin!.write("?"))
    yield* TestClock.withLive(waitUntil(askForCpuTime, () => cpuMillis > timeoutMillis / 4))

    yield* TestClock.adjust(timeoutMillis)
    expect(yield* Fiber.join(fiber)).toMatchObject({ _tag: "QueryTooExpensive", bound: "queryTimeout" })
  })
)

it.effect("a query that times out after little CPU time is starved, and may be retried", () =>
  Effect.gen(function* () {
    const { fiber } = yield* startQuery(hourMillis)
    yield* TestClock.adjust(hourMillis)
    expect(yield* Fiber.join(fiber)).toMatchObject(starved)
  })
)

it.effect(
  "if the child process cannot follow the commits, a query that exceeds maxQueryRows instead is starved",
  () =>
    Effect.gen(function* () {
      const { fiber } = yield* startQuery(10_000, { isChildBehind: true })
      expect(yield* Fiber.join(fiber)).toMatchObject(starved)
    })
)

it.effect.runIf(process.platform !== "win32")(
  "if the child process gets no CPU time at all, the query still times out, and the process is killed",
  () =>
    Effect.gen(function* () {
      const { child, fiber } = yield* startQuery(hourMillis)
      child.kill("SIGSTOP")
      // At the deadline, the node waits half a second for the child process to report its CPU time.
      yield* TestClock.adjust(hourMillis + 500)
      expect(yield* Fiber.join(fiber)).toMatchObject(starved)
      expect(Children.isRunning(child.pid!)).toBe(false)
    })
)
