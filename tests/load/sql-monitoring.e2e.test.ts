/**
 * Tests what a node reports about its SQL queries and statements: metrics, warnings, spans, and the
 * _statement statistics_, which add up the calls and the cost of each statement.
 *
 * Each test runs one node in this process, with real files and the machine `Ledger`. A statement that scans
 * all of its accounts is _slow_: the node abandons the query, has a child process compute that statement's
 * rows, and then runs the query again.
 */
import { Caller, RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Tracer from "effect/Tracer"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { makeLedger, runawayStatement } from "../support/fixtures/Ledger.ts"
import * as LogCapture from "../support/LogCapture.ts"

/** Starts the node, and returns the methods of its machine together with ways to read its reports. */
const start = Effect.fnUntraced(function* (Ledger: ReturnType<typeof makeLedger> = makeLedger()) {
  const logs = LogCapture.make()
  const cluster = yield* FileCluster.make(["n1"])
  const context = yield* Effect.provide(cluster.start("n1", Ledger), logs.layer)
  const { machine, replica } = Context.get(context, RaftNode.RaftNode)["~machines"][0]!
  /** The values of those Prometheus samples whose lines contain all of the `parts`. */
  const readMetric = (...parts: ReadonlyArray<string>) =>
    Effect.map(Effect.provideContext(PrometheusMetrics.format(), context), (text) =>
      text
        .split("\n")
        .filter((line) => !line.startsWith("#") && parts.every((part) => line.includes(part)))
        .map((line) => Number(line.split(" ").at(-1)))
    )
  return {
    ledger: Context.get(context, Ledger),
    /** The lines of the log that match. */
    logged: (pattern: RegExp) => logs.lines.filter((line) => pattern.test(line)),
    readMetric,
    /** The statement statistics, with one element for each pair of a statement and a method. */
    listStatements: () => machine.databasePort!.statements!.list(replica.view().state, Infinity)
  }
})

it.live(
  "a slow query counts once, under its outcome, although it runs several times; so does each of its slow statements",
  () =>
    Effect.gen(function* () {
      const { ledger, readMetric, listStatements } = yield* start()

      // `Report` has two slow statements. The second and third call find the child process busy, so they are
      // tried on the event loop while they wait. They exceed `maxQueryRows` there, which must cause no
      // warning, because the child process still answers them.
      yield* Effect.all([ledger.Report(), ledger.Report(), ledger.Report()], { concurrency: 3 })
      expect(yield* readMetric("raft_query_duration_seconds_count", "Report")).toEqual([3])
      expect(yield* readMetric("raft_limit_warnings_total")).toEqual([])
      const scan = { method: "Report", calls: 3, childRuns: 3, plan: "SCAN accounts" }
      expect(listStatements().filter(({ childRuns }) => childRuns > 0)).toMatchObject([scan, scan])

      // Add one call that is denied, and one that fails: a live query may not run a slow statement.
      yield* ledger.Write({ text: "INSERT INTO banned VALUES ('eve')" })
      yield* Effect.flip(Effect.provideService(ledger.Report(), Caller.Current, Caller.web("eve")))
      yield* Effect.flip(Stream.runHead(ledger.Report.changes()))
      for (const [outcome, count] of Object.entries({ answered: 3, denied: 1, failed: 1 }))
        expect(yield* readMetric("raft_queries_total", "Report", outcome)).toEqual([count])
    }).pipe(Caller.asServer)
)

it.live(
  "the statistics omit literals and comments, and merge statements that differ only in their values",
  () =>
    Effect.gen(function* () {
      const { ledger, listStatements } = yield* start()
      // The text is hard to parse: a string contains `--`, a comment contains a quote, and neither the digit
      // in `a1` nor the quoted column is a literal.
      for (const ids of ["1, 2", "3"])
        yield* ledger.Write({
          text: `UPDATE accounts AS a1 SET "town" = 'it''s -- secret' || x'ff' || 1.5e-3 /* it's secret */\nWHERE id IN (${ids})`
        })
      expect(listStatements()).toMatchObject([
        {
          method: "Write",
          calls: 2,
          rows: 3,
          text: 'UPDATE accounts AS a1 SET "town" = ? || ? || ? WHERE id IN (?)'
        }
      ])
    }).pipe(Caller.asServer)
)

it.live(
  "after 1,000 cheap statements, the statistics have at most 500, and still have an expensive one",
  () =>
    Effect.gen(function* () {
      const { ledger, listStatements } = yield* start()
      // This query scans all accounts.
      yield* ledger.Catching()
      // Each has a different column name, so that they are not merged.
      yield* ledger.Read({ texts: Array.from({ length: 1000 }, (_, index) => `SELECT 1 AS c${index}`) })
      expect(listStatements().length).toBeLessThanOrEqual(500)
      expect(listStatements().map(({ method }) => method)).toContain("Catching")
    }).pipe(Caller.asServer)
)

it.live(
  "queries that use 80 % of a limit or exceed it are logged with their statement, at a bounded rate for each limit",
  () =>
    Effect.gen(function* () {
      const { ledger, logged, readMetric } = yield* start()
      // The machine's own function `twice` keeps the statement on the event loop, where the limit is 12,000
      // rows.
      const visitRows = (rows: number) =>
        ledger.Read({ texts: [`SELECT sum(twice(sum)) FROM accounts WHERE id <= ${rows}`] })

      // 79 % of the limit cause no warning.
      yield* visitRows(9_500)
      expect(logged(/its limit/)).toEqual([])

      // At 83 %, the metric counts all five calls, but the log gets only two such warnings in a minute.
      for (let calls = 0; calls < 5; calls++) yield* visitRows(10_000)
      expect(logged(/Read used 83 % of its limit maxQueryRows.*SEARCH accounts.*id <= \?$/)).toHaveLength(2)
      expect(yield* readMetric("raft_limit_warnings_total", 'method="Read"', 'node="n1"')).toEqual([5])

      // A call that exceeds the limit is logged nevertheless.
      yield* Effect.flip(visitRows(13_000))
      expect(logged(/Read exceeded its limit maxQueryRows.*id <= \?$/)).toHaveLength(1)

      // Each limit has its own rate of warnings, so the same method still gets those about a result's size,
      // which may be 100,000 rows.
      const fetchRows = (rows: number) =>
        ledger.Read({ texts: [`SELECT 1 FROM accounts a, accounts b LIMIT ${rows}`] })
      yield* fetchRows(90_000)
      const error = yield* Effect.flip(fetchRows(100_001))
      expect(error.message).toContain("in Read, the result has more than")
      expect(logged(/Read (used 90 % of|exceeded) its limit resultSize.*LIMIT \?$/)).toHaveLength(2)
    }).pipe(Caller.asServer)
)

it.live("a command that grows the database by 56 MB, of the 64 MiB that it may add, causes a warning", () =>
  Effect.gen(function* () {
    const { ledger, logged } = yield* start()
    yield* ledger.Write({ text: "INSERT INTO filler SELECT id, zeroblob(1e6) FROM accounts LIMIT 56" })
    expect(logged(/Write used 8\d % of its limit commandGrowth/)).toHaveLength(1)
  }).pipe(Caller.asServer)
)

it.live(
  "a statement that is ended at queryTimeout is in the log with its plan, and is a child span of its query",
  () =>
    Effect.gen(function* () {
      const queryTimeout = "5 seconds"
      const { ledger, logged } = yield* start(makeLedger(queryTimeout))
      const spans: Array<Tracer.Span> = []
      const tracer = Tracer.make({
        span: (options) => {
          const span = new Tracer.NativeSpan(options)
          spans.push(span)
          return span
        }
      })

      // `runawayStatement` joins the accounts three times, as a, b and c, and would run for hours.
      yield* Effect.flip(Effect.withTracer(ledger.Read({ texts: [runawayStatement] }), tracer))
      expect(logged(/a statement of Read took \d+ ms. Plan: SCAN a; SCAN b; SCAN c/)).not.toEqual([])
      expect(logged(/Read exceeded its limit queryTimeout.*c\.sum = \?$/)).toHaveLength(1)

      const span = spans.findLast(({ name }) => name === "Ledger.statement")!
      expect(Option.getOrThrow(span.parent)).toMatchObject({ name: "Ledger.Read" })
      // The statement's only literal is a 7, which the span must not show.
      expect(span.attributes.get("db.query.text")).toBe(runawayStatement.replace("7", "?"))
    }).pipe(Caller.asServer)
)
