/**
 * Three runners of Effect's cluster that keep their messages in our log, beside three runners with one PostgreSQL server. All settings are the
 * defaults, so runners with PostgreSQL look every ten seconds whether a durable sleep has ended.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as ClosedLoop from "../ClosedLoop.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import * as Measurement from "../Measurement.ts"
import * as Parts from "../profile/Parts.ts"
import * as Profile from "../profile/Profile.ts"
import * as RunnerCluster from "../runners/RunnerCluster.ts"
import * as Work from "../runners/Work.ts"
import { type Bench, BenchFailed, type Figures, inTurns, type Scenario, type Variant } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"

const clientCounts = [1, 64]
const warmUpSeconds = 1
const text = "x".repeat(256)

export const runners: Scenario = {
  name: "cluster",
  summary: "three runners of Effect's cluster with their messages in our log, beside three with PostgreSQL",
  layout: {
    baseline: "Postgres",
    columns: [
      { figure: "perSecond", title: "requests/s", decimals: 0, ratio: true },
      { figure: "p50Millis", title: "p50 ms", decimals: 1, ratio: true },
      { figure: "p99Millis", title: "p99 ms", decimals: 1, ratio: true },
      {
        figure: "serverCpuMicrosPerOp",
        title: "runners and storage CPU µs/request",
        decimals: 0,
        ratio: true
      },
      { figure: "entriesPerOp", title: "log entries/request", decimals: 2 },
      { figure: "oursPercent", title: "CPU for our files, %", decimals: 0 },
      { figure: "lateMillis", title: "woken late by, ms", decimals: 0 },
      { figure: "latestMillis", title: "at most, ms", decimals: 0 },
      { figure: "failed", title: "failed", decimals: 0 }
    ]
  },
  run: (bench) =>
    Effect.gen(function* () {
      const directoryOf = (name: string) => ({ directory: NodePath.join(bench.directory, name) })
      const clusters = [
        yield* RunnerCluster.withPostgres(directoryOf("postgres")),
        yield* RunnerCluster.withRaft(directoryOf("raft"))
      ]
      const settle = { ...bench, seconds: bench.isQuick ? 1 : 6 }
      yield* Effect.forEach(clusters, (cluster) => load(settle, cluster, 64), { discard: true })
      const variants = [...clientCounts.map(requests), sleeps].flatMap((variantOf) =>
        clusters.map((cluster) => variantOf(bench, cluster))
      )
      yield* inTurns(bench, variants.filter(isChosen(bench)))
      const shareOfTime = profiled(bench)
      if (isChosen(bench)(shareOfTime)) yield* inTurns({ ...bench, rounds: 1 }, [shareOfTime])
    }).pipe(Effect.mapError(({ message }) => new BenchFailed({ message })))
}

type Measured = Variant<BenchFailed, never>

const isChosen =
  ({ only }: Bench) =>
  (variant: Measured) =>
    Measurement.describe(variant.case).includes(only)

const requests =
  (clients: number) =>
  (bench: Bench, cluster: RunnerCluster.RunnerCluster): Measured => ({
    subject: cluster.subject,
    case: { operation: "persisted request", clients },
    measure: load(bench, cluster, clients)
  })

/** Each client has an entity of its own. */
const load = (
  { seconds }: Pick<Bench, "seconds">,
  { pids, services }: RunnerCluster.RunnerCluster,
  clients: number
): Effect.Effect<Figures> =>
  Effect.gen(function* () {
    const echo = yield* Work.Echo.client
    const commitIndex = Effect.orDie(echo("log").CommitIndex())
    const indexBefore = yield* commitIndex
    let answers = 0
    let before = ProcessUsage.ofAll(pids())
    const result = yield* ClosedLoop.run({
      clients,
      seconds,
      warmUpSeconds,
      operation: (client) => echo(`${client}`).Say({ text }),
      problemWith: (answer) => {
        answers += 1
        return answer === text ? undefined : `An entity answered ${answer}`
      },
      onBegin: () => {
        before = ProcessUsage.ofAll(pids())
      }
    })
    const cpuMicros = ProcessUsage.ofAll(pids()).cpuMicros - before.cpuMicros
    const entries = (yield* commitIndex) - indexBefore
    return {
      ...ClosedLoop.figuresOf(result),
      serverCpuMicrosPerOp: cpuMicros / Math.max(1, result.operations),
      ...(entries > 0 && { entriesPerOp: entries / answers })
    }
  }).pipe(Effect.scoped, Effect.provideContext(services))

let naps = 0

/** Durable sleeps that begin one after the other, for longer than runners with PostgreSQL wait between two looks. */
const sleeps = (bench: Bench, { services, subject }: RunnerCluster.RunnerCluster): Measured => ({
  subject,
  case: { operation: `durable sleep of ${Work.napMillis} ms` },
  measure: Effect.gen(function* () {
    const numbers = Array.from({ length: bench.isQuick ? 5 : 20 }, (_, at) => at)
    const late = yield* Effect.forEach(numbers, (at) => Effect.delay(nap, at * 550), {
      concurrency: "unbounded"
    })
    return { lateMillis: Statistics.median(late), latestMillis: Math.max(...late) }
  }).pipe(Effect.provideContext(services))
})

const nap = Effect.gen(function* () {
  naps += 1
  const id = yield* Work.Nap.execute({ id: `${naps}` }, { discard: true })
  const result = yield* Work.Nap.poll(id).pipe(
    Effect.map(Option.filter((result) => result._tag === "Complete")),
    Effect.repeat({ until: Option.isSome, schedule: Schedule.spaced("200 millis") })
  )
  return yield* Option.getOrThrow(result).exit
})

/** The share of the runners' CPU time that our files take, with what they call. The rest is that of Effect's cluster, fibers and Node. */
const profiled = (bench: Bench): Measured => ({
  subject: "effect-raft",
  case: { operation: "persisted request", clients: 64, profiler: "on" },
  measure: Effect.gen(function* () {
    const directory = NodePath.join(bench.directory, "profiled")
    const profiles = NodePath.join(directory, "profiles")
    const cluster = yield* RunnerCluster.withRaft({
      directory,
      nodeFlags: ["--cpu-prof", "--cpu-prof-dir", profiles]
    })
    yield* load(bench, cluster, 64)
    yield* Effect.forEach(cluster.runners, ({ kill }) => kill("SIGTERM"), { concurrency: "unbounded" })
    let busyMicros = 0
    let oursMicros = 0
    for (const file of NodeFs.readdirSync(profiles)) {
      const profile = yield* Profile.decode(NodeFs.readFileSync(NodePath.join(profiles, file), "utf8"))
      const breakdown = Profile.breakDown(profile, bench.seconds * 1_000_000)
      busyMicros += breakdown.busyMicros
      for (const [part, micros] of breakdown.parts) if (Parts.isOurs(part)) oursMicros += micros
    }
    return { oursPercent: (100 * oursMicros) / busyMicros }
  }).pipe(
    Effect.scoped,
    Effect.mapError(({ message }) => new BenchFailed({ message }))
  )
})
