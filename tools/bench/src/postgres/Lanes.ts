/**
 * Compares jobs in lanes (`LanesProcess.ts`) with pg-boss and its groups (`PgBossProcess.ts`), for `pnpm
 * bench postgres`. Both sides run the deliveries of `Deliveries.ts`, in two cases:
 *
 * - _throughput_: many tenants have deliveries that take no time. The rate includes scheduling them.
 * - _quiet tenant_: a busy tenant has a backlog of slow deliveries, and another sends one now and then. Its
 *   wait lasts from the request that schedules a delivery to the start of the handler.
 *
 * These cases have servers of their own, because pg-boss's polling would add to the CPU time of the others.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { type Bench, type BenchFailed, type Figures, isChosen, measureInTurns } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Waiting from "../Waiting.ts"
import * as Database from "./Database.ts"
import * as Deliveries from "./Deliveries.ts"
import * as Stack from "./Stack.ts"

export const subjects = { ours: "effect-raft", theirs: "pg-boss" }

export const throughput = { lanes: "throughput", tenants: 1000 }
export const quietTenant = { lanes: "quiet tenant", backlog: 20_000 }
export const cases = [throughput, quietTenant]

/** How many deliveries a round of each case schedules. */
const fullSizes = { throughput: 10_000, backlog: quietTenant.backlog, quiet: 20 }
const quickSizes = { throughput: 100, backlog: 100, quiet: 3 }
type Sizes = typeof fullSizes

const deliveriesPerRequest = 250
const busyWorkMillis = 100

/** The pause between two quiet deliveries. It is no multiple of the busy tenant's rhythm, or of pg-boss's. */
const quietPauseMillis = 113

interface Side {
  readonly subject: string
  readonly apps: ReadonlyArray<Stack.App>
  /** Does the database's upkeep now, so that it neither is overdue nor falls into a measurement. */
  readonly maintain: Effect.Effect<unknown, BenchFailed>
  /** The Raft term, if this side has one. */
  readonly term: Effect.Effect<number, BenchFailed>
}

/** Measures the cases that `--only` selects. Its servers are gone when it returns. */
export const compare = Effect.fnUntraced(function* (bench: Bench) {
  const directory = NodePath.resolve(bench.directory, "lanes")
  NodeFs.mkdirSync(directory)
  // PostgreSQL may run as another user, who must be able to reach its data.
  NodeFs.chmodSync(bench.directory, 0o711)
  const sizes = bench.isQuick ? quickSizes : fullSizes
  const database = yield* Database.start(directory)
  const pgBossProgram = yield* Stack.bundle(directory, "PgBossProcess")
  const theirs: Side = {
    subject: subjects.theirs,
    apps: yield* Stack.startPostgresApps(directory, pgBossProgram, database.url),
    maintain: database.execute("VACUUM ANALYZE"),
    term: Effect.succeed(0)
  }
  const apps = yield* Stack.startRaftApps(directory, "LanesProcess")
  const ours: Side = {
    subject: subjects.ours,
    apps,
    maintain: Effect.void,
    term: Stack.probe(apps[0]!, "term")
  }
  for (const app of apps)
    yield* Waiting.until(
      `a write at ${app.id}`,
      Effect.isSuccess(app.call("/bench/Enqueue", { deliveries: [] }))
    )

  const settle = Effect.suspend(() =>
    Waiting.untilIdle([...[...ours.apps, ...theirs.apps].map((app) => app.pid()), ...database.pids()])
  )
  const measureRound = Effect.fnUntraced(function* (side: Side, measure: typeof measureThroughput) {
    yield* side.maintain
    yield* settle
    const termBefore = yield* side.term
    const figures = yield* measure(side, sizes)
    return { ...figures, elections: (yield* side.term) - termBefore }
  })

  // An unreported round warms up both sides.
  if (!bench.isQuick) yield* Effect.forEach([ours, theirs], (side) => measureRound(side, measureThroughput))
  for (const [measured, measure] of [
    [throughput, measureThroughput],
    [quietTenant, measureQuietTenant]
  ] as const) {
    if (!isChosen(bench, measured)) continue
    const toVariant = (side: Side) => ({
      subject: side.subject,
      case: measured,
      measure: measureRound(side, measure)
    })
    yield* measureInTurns(bench, [ours, theirs].map(toVariant))
  }
}, Effect.scoped)

/** Schedules one delivery for each element of `tenants`, with one request at a time to each app. */
const enqueue = (side: Side, tenants: ReadonlyArray<string>, workMillis: number) =>
  Effect.forEach(
    Array.chunksOf(tenants, deliveriesPerRequest),
    (chunk, turn) => send(Stack.appForTurn(side, turn), chunk, workMillis),
    { concurrency: side.apps.length, discard: true }
  )

const send = (app: Stack.App, tenants: ReadonlyArray<string>, workMillis: number) =>
  Effect.suspend(() => {
    const sentMillis = Deliveries.nowMillis()
    return app.call("/bench/Enqueue", {
      deliveries: tenants.map((tenant) => ({ tenant, workMillis, sentMillis }))
    })
  })

const measureThroughput = Effect.fnUntraced(function* (
  side: Side,
  sizes: Sizes
): Effect.fn.Return<Figures, BenchFailed> {
  const tenants = Array.makeBy(sizes.throughput, (index) => `tenant${index % throughput.tenants}`)
  const countRun = Stack.sumProbes(side, "jobsRun")
  const expected = (yield* countRun) + tenants.length
  const startMillis = Deliveries.nowMillis()
  yield* enqueue(side, tenants, 0)
  yield* Waiting.until(
    `the deliveries of ${side.subject}`,
    Effect.map(countRun, (count) => count >= expected)
  )
  return { perSecond: (1000 * tenants.length) / (Deliveries.nowMillis() - startMillis) }
})

const measureQuietTenant = Effect.fnUntraced(function* (
  side: Side,
  sizes: Sizes
): Effect.fn.Return<Figures, BenchFailed> {
  yield* enqueue(side, Array.replicate(Deliveries.busyTenant, sizes.backlog), busyWorkMillis)
  yield* side.maintain
  for (let turn = 0; turn < sizes.quiet; turn++) {
    yield* Effect.sleep(quietPauseMillis)
    yield* send(Stack.appForTurn(side, turn), [Deliveries.quietTenant], 0)
  }
  const waits: Array<number> = []
  const collectWaits = Effect.gen(function* () {
    for (const app of side.apps) waits.push(...((yield* app.call("/probe/waits")) as ReadonlyArray<number>))
    return waits.length >= sizes.quiet
  })
  yield* Waiting.until(`the quiet tenant of ${side.subject}`, collectWaits)
  // The backlog would take CPU time from the other side's round.
  yield* Effect.forEach(side.apps, (app) => app.call("/bench/Clear", {}))
  return { p50Millis: Statistics.median(waits), maxMillis: Math.max(...waits) }
})
