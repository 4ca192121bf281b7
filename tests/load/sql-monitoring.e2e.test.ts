/**
 * What a node tells about its queries and statements: metrics, the table of statements, warnings and spans.
 */
import { Caller, RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Tracer from "effect/Tracer"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { makeLedger, runaway } from "../support/fixtures/Ledger.ts"

const start = Effect.fnUntraced(function* (Ledger: ReturnType<typeof makeLedger> = makeLedger()) {
  const log: Array<string> = []
  const cluster = yield* FileCluster.make(["n1"])
  const logger = Logger.layer([Logger.make(({ message }) => log.push(String(message)))])
  const context = yield* Effect.provide(cluster.start("n1", Ledger), logger)
  const { machine, replica } = Context.get(context, RaftNode.RaftNode)["~machines"][0]!
  const readMetric = (...parts: ReadonlyArray<string>) =>
    Effect.map(Effect.provideContext(PrometheusMetrics.format(), context), (text) =>
      text
        .split("\n")
        .filter((line) => !line.startsWith("#") && parts.every((part) => line.includes(part)))
        .map((line) => Number(line.split(" ").at(-1)))
    )
  return {
    ledger: Context.get(context, Ledger),
    logged: (pattern: RegExp) => log.filter((line) => pattern.test(line)),
    readMetric,
    top: () => machine.databasePort!.statements!.list(replica.view().state, Infinity)
  }
})

it.live("a query that is run again counts once, and so does each of its slow statements", () =>
  Effect.gen(function* () {
    const { ledger, readMetric, top } = yield* start()
    // The later ones find the child busy, and exceed maxQueryRows in an attempt that is no reason for a
    // warning.
    yield* Effect.all([ledger.Report(), ledger.Report(), ledger.Report()], { concurrency: 3 })
    expect(yield* readMetric("raft_query_duration_seconds_count", "Report")).toEqual([3])
    expect(yield* readMetric("raft_limit_warnings_total")).toEqual([])
    const scan = { method: "Report", calls: 3, childRuns: 3, plan: "SCAN accounts" }
    expect(top().filter(({ childRuns }) => childRuns > 0)).toMatchObject([scan, scan])

    yield* ledger.Write({ text: "INSERT INTO banned VALUES ('eve')" })
    yield* Effect.flip(Effect.provideService(ledger.Report(), Caller.Current, Caller.web("eve")))
    yield* Effect.flip(Stream.runHead(ledger.Report.changes()))
    for (const [outcome, count] of Object.entries({ answered: 3, denied: 1, failed: 1 }))
      expect(yield* readMetric("raft_queries_total", "Report", outcome)).toEqual([count])
  })
)

it.live(
  "the table has no literal and no comment, and keeps an expensive statement among a thousand others",
  () =>
    Effect.gen(function* () {
      const { ledger, top } = yield* start()
      for (const list of ["1, 2", "3"])
        yield* ledger.Write({
          text: `UPDATE accounts AS a1 SET "town" = 'it''s -- secret' || x'ff' || 1.5e-3 /* it's secret */\nWHERE id IN (${list})`
        })
      expect(top()).toMatchObject([
        {
          method: "Write",
          calls: 2,
          rows: 3,
          text: 'UPDATE accounts AS a1 SET "town" = ? || ? || ? WHERE id IN (?)'
        }
      ])
      yield* ledger.Catching()
      yield* ledger.Read({ texts: Array.from({ length: 1000 }, (_, at) => `SELECT 1 AS c${at}`) })
      expect(top().length).toBeLessThanOrEqual(500)
      expect(top().map(({ method }) => method)).toContain("Catching")
    })
)

it.live("a call warns at 80 % of a limit, at a bounded rate, and beyond it the log has the statement", () =>
  Effect.gen(function* () {
    const { ledger, logged, readMetric } = yield* start()
    const visit = (rows: number) =>
      ledger.Read({ texts: [`SELECT sum(twice(sum)) FROM accounts WHERE id <= ${rows}`] })
    yield* visit(9_500)
    expect(logged(/its limit/)).toEqual([])
    for (let calls = 0; calls < 5; calls++) yield* visit(10_000)
    expect(logged(/Read used 83 % of its limit maxQueryRows.*SEARCH accounts.*id <= \?$/)).toHaveLength(2)
    expect(yield* readMetric("raft_limit_warnings_total", 'method="Read"', 'node="n1"')).toEqual([5])
    yield* Effect.flip(visit(13_000))
    expect(logged(/Read exceeded its limit maxQueryRows.*id <= \?$/)).toHaveLength(1)

    const fetch = (rows: number) =>
      ledger.Read({ texts: [`SELECT 1 FROM accounts a, accounts b LIMIT ${rows}`] })
    yield* fetch(90_000)
    expect((yield* Effect.flip(fetch(100_001))).message).toContain("in Read, the result has more than")
    expect(logged(/Read (used 90 % of|exceeded) its limit resultSize.*LIMIT \?$/)).toHaveLength(2)

    yield* ledger.Write({ text: "INSERT INTO filler SELECT id, zeroblob(1e6) FROM accounts LIMIT 56" })
    expect(logged(/Write used 8\d % of its limit commandGrowth/)).toHaveLength(1)
  })
)

it.live(
  "a statement that is ended at queryTimeout is in the log with its plan, and is a child span of its query",
  () =>
    Effect.gen(function* () {
      const { ledger, logged } = yield* start(makeLedger("5 seconds"))
      const spans: Array<Tracer.Span> = []
      const tracer = Tracer.make({
        span: (options) => spans[spans.push(new Tracer.NativeSpan(options)) - 1]!
      })
      yield* Effect.flip(Effect.withTracer(ledger.Read({ texts: [runaway] }), tracer))
      expect(logged(/a statement of Read took \d+ ms. Plan: SCAN a; SCAN b; SCAN c/)).not.toEqual([])
      expect(logged(/Read exceeded its limit queryTimeout.*c\.sum = \?$/)).toHaveLength(1)
      const span = spans.findLast(({ name }) => name === "Ledger.statement")!
      expect(Option.getOrThrow(span.parent)).toMatchObject({ name: "Ledger.Read" })
      expect(span.attributes.get("db.query.text")).toBe(runaway.replace("7", "?"))
    })
)
