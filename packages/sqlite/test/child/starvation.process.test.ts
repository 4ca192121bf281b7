/**
 * At `queryTimeout`, the CPU time of the child decides whether the query is to blame. Virtual time sets that
 * deadline.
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

const endless = "SELECT max(a.v + b.v + c.v) FROM t a, t b, t c"

/** Starts an endless query, whose child is up and has been asked for the statement when this returns. */
const start = Effect.fnUntraced(function* (timeoutMillis: number, isChildBehind: boolean = false) {
  yield* TestStopwatch.install
  const path = NodePath.join(yield* temporaryDirectory, "state.db")
  const db = yield* Effect.acquireRelease(
    Effect.sync(() => new DatabaseSync(path)),
    (opened) => Effect.sync(() => opened.close())
  )
  db.exec(`
    CREATE TABLE raft_position (checksum); INSERT INTO raft_position VALUES (1);
    CREATE TABLE t (v); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO t SELECT i FROM n`)
  if (isChildBehind) db.exec("BEGIN; UPDATE raft_position SET checksum = 2")
  const [main, handler] = [new Database(db), { name: "Report", timeoutMillis }]
  const readers = {
    isWalLarge: () => false,
    resetLargeWal: () => Effect.void,
    isApplied: yield* Latch.make(true),
    pin: Effect.void
  } as unknown as Readers
  const onSlowQuery = yield* SlowQueries.make(main, () => ({ path, readers }))
  const prepared = main.statements.get(endless, handler)
  const slow = { key: "", prepared, values: [], isFirstOnly: false }
  const query = onSlowQuery(handler, slow)
  assert(query instanceof SlowQuery)
  const spawn = vi.spyOn(process.getBuiltinModule("node:child_process"), "spawn")
  onTestFinished(() => spawn.mockRestore())
  const isAsked = yield* Latch.make()
  const finished = query.finish({
    ask: (snapshot) => {
      assert(snapshot instanceof Database)
      isAsked.openUnsafe()
      if (snapshot === main) return Exit.fail(new QueryTooExpensive({ bound: "maxQueryRows", limit: 1 }))
      snapshot.earlierRuns!.pending = slow
      return Exit.void
    },
    inTimeSlice: Effect.sync,
    commit: Effect.succeed(true),
    commitAgain: Effect.void,
    countRefusals: () => {}
  })
  const fiber = yield* Effect.forkChild(Effect.flip(finished))
  yield* isAsked.await
  const [result] = spawn.mock.results
  assert(result?.type === "return")
  return { child: result.value, fiber }
})

it.effect("a query whose child has used its time is too expensive", () =>
  Effect.gen(function* () {
    const { child, fiber } = yield* start(2000)
    let cpuMillis = 0
    child.stdout!.on("data", (line: Buffer) => (cpuMillis = Number.parseFloat(line.toString())))
    const askChild = Effect.sync(() => child.stdin!.write("?"))
    yield* TestClock.withLive(waitUntil(askChild, () => cpuMillis > 500))
    yield* TestClock.adjust(2000)
    expect(yield* Fiber.join(fiber)).toMatchObject({ _tag: "QueryTooExpensive", bound: "queryTimeout" })
  })
)

it.effect("a query whose child has used little of its time is retryable", () =>
  Effect.gen(function* () {
    const { fiber } = yield* start(3_600_000)
    yield* TestClock.adjust(3_600_000)
    expect(yield* Fiber.join(fiber)).toMatchObject({ bound: "slowQueryCpuShare", isRetryable: true })
  })
)

it.effect("a query whose child cannot follow the commits is not blamed for its rows on the event loop", () =>
  Effect.gen(function* () {
    const { fiber } = yield* start(10_000, true)
    expect(yield* Fiber.join(fiber)).toMatchObject({ bound: "slowQueryCpuShare", isRetryable: true })
  })
)

it.effect.runIf(process.platform !== "win32")(
  "a query whose child gets no time at all still ends, and so does the child",
  () =>
    Effect.gen(function* () {
      const { child, fiber } = yield* start(3_600_000)
      child.kill("SIGSTOP")
      yield* TestClock.adjust(3_600_500)
      expect(yield* Fiber.join(fiber)).toMatchObject({ bound: "slowQueryCpuShare", isRetryable: true })
      expect(Children.isRunning(child.pid!)).toBe(false)
    })
)
