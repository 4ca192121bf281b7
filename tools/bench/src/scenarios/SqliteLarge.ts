/** What a state in SQLite costs with 1 GB. The settings are the defaults. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as NodeFs from "node:fs"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { type Bench, BenchFailed, type Figures, type Scenario } from "../Scenario.ts"
import { Ledger } from "../sqlite/Ledger.ts"
import * as LedgerCluster from "../sqlite/LedgerCluster.ts"
import { fail } from "../sqlite/LedgerCluster.ts"

const toFailure = Effect.mapError(({ message }: { readonly message: string }) => new BenchFailed({ message }))

const startAll = (nodes: ReadonlyArray<LedgerCluster.Node>) =>
  Effect.forEach(nodes, ({ start }) => start, { concurrency: "unbounded" })

export const sqliteLarge: Scenario = {
  name: "sqlite-large",
  summary:
    "1 GB in SQLite under writes, through a join and a restart; each row has the worst figures of the nodes",
  layout: {
    columns: [
      { figure: "seconds", title: "s", decimals: 1 },
      { figure: "writes", title: "writes", decimals: 0 },
      { figure: "slowestWriteMillis", title: "slowest write ms", decimals: 0 },
      { figure: "blockCpuMillis", title: "longest block, CPU ms", decimals: 0 },
      { figure: "blockMillis", title: "wall ms", decimals: 0 },
      { figure: "residentMegabytes", title: "RSS MB", decimals: 0 }
    ]
  },
  run: (bench) => toFailure(large(bench))
}

const rowBytes = 980
const rowsPerCommand = 50

const large = Effect.fnUntraced(function* (bench: Bench) {
  const rows = bench.isQuick ? 30_000 : 1_000_000
  const nodes = yield* LedgerCluster.make({ directory: bench.directory, bootstrapMembers: 2 })
  const [bootstrapMembers, newcomer] = [nodes.slice(0, 2), nodes[2]!]
  yield* startAll(bootstrapMembers)
  const ledger = yield* LedgerCluster.connect(Ledger, bootstrapMembers)
  yield* ledger.Put({ key: "begin", value: "" })

  /** The highest figures in this phase. */
  let worst: Record<string, number> = {}
  const note = (figures: Figures) => {
    for (const [name, value] of Object.entries(figures)) worst[name] = Math.max(worst[name] ?? 0, value)
  }
  // A probe resets the longest block, so every answer is noted.
  const probed = nodes.map((node) => ({
    ...node,
    probe: Effect.tap(node.probe, (figures) => Effect.sync(() => note(figures)))
  }))
  const probeAll = Effect.forEach(probed, ({ probe }) => probe)
  yield* probeAll
  let term = worst["term"]!
  const elections: Array<string> = []

  let written = 0
  const write = Effect.fnUntraced(function* (count: number) {
    const name = String(written++)
    const notes = Array.from({ length: count }, (_, row) => `${name}/${row}`.padEnd(rowBytes, "x"))
    const beganMillis = performance.now()
    yield* ledger.Record({ name, account: (written * 7919) % 100_000, notes })
    note({ slowestWriteMillis: performance.now() - beganMillis, writes: (worst["writes"] ?? 0) + 1 })
  })
  const writeForever = Effect.forever(Effect.andThen(write(1), Effect.sleep("10 millis")))
  const writers = yield* Effect.forkScoped(Effect.raceAllFirst(Array.from({ length: 4 }, () => writeForever)))
  const sample = Effect.forever(Effect.andThen(Effect.sleep("250 millis"), probeAll))

  const phase = Effect.fnUntraced(function* <E>(what: string, effect: Effect.Effect<unknown, E>) {
    worst = {}
    const beganMillis = performance.now()
    yield* effect.pipe(Effect.raceFirst(Fiber.join(writers)), Effect.raceFirst(sample))
    note({ seconds: (performance.now() - beganMillis) / 1000 })
    yield* probeAll
    yield* bench.report({ subject: "effect-raft", case: { what }, round: 1, figures: worst })
    if (worst["term"]! > term) elections.push(what)
    term = worst["term"]!
  })

  const commands = Array.from({ length: rows / rowsPerCommand })
  yield* phase(
    "fill",
    Effect.forEach(commands, () => write(rowsPerCommand), { concurrency: 2, discard: true })
  )
  yield* newcomer.start
  const leaderAndFollower = Effect.map(probeAll, ([first]) =>
    first!["isLeader"] === 1 ? ([probed[0]!, probed[1]!] as const) : ([probed[1]!, probed[0]!] as const)
  )
  const [leader] = yield* leaderAndFollower
  const addLearner = Effect.sync(() => process.kill(leader.pid(), "SIGUSR2"))
  // The second wait is for the writes during the first.
  const caughtUp = LedgerCluster.caughtUp(probed[2]!, probed)
  yield* phase("an empty node joins", Effect.all([addLearner, caughtUp, caughtUp]))
  yield* phase("writes", Effect.sleep(bench.isQuick ? "1 second" : "10 seconds"))
  const [, follower] = yield* leaderAndFollower
  const database = follower.database()
  yield* follower.kill("SIGKILL")
  yield* phase(
    "a follower restarts after kill -9",
    Effect.andThen(follower.start, LedgerCluster.caughtUp(follower, probed))
  )
  const restartCpuMillis = ProcessUsage.of(follower.pid()).cpuMicros / 1000
  if (follower.database() !== database) return yield* fail("The restarted follower needed a snapshot")

  yield* Fiber.interrupt(writers)
  yield* LedgerCluster.stopAndCompare(nodes, ledger.Put)
  if (elections.length > 0) return yield* fail(`There was an election during: ${elections.join("; ")}`)
  const megabytes = Math.round(NodeFs.statSync(database).size / 1e6)
  return `${rows} rows, ${megabytes} MB: no election, no failed call, equal rows. The restart took ${restartCpuMillis} ms of CPU time.`
})
