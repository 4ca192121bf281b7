/**
 * The scenario `pnpm bench sqlite-large`: what a SQL state machine with 1 GB of rows costs, with the default
 * settings. It has four phases, with one row of the table each: two nodes are filled, an empty third node
 * joins, nothing special happens, and a follower restarts after `kill -9`. Four clients write during all of
 * them.
 *
 * The figures of the nodes come from _probes_, requests that a node's process answers with its current
 * figures (see `../probe/ProbedNode.ts`). A _block_ is a stretch of time in which a node's event loop is held
 * up.
 *
 * The scenario fails if a write fails, if there is an election, if the restarted follower needs a snapshot,
 * or if the nodes end with different rows.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as NodeFs from "node:fs"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { type Bench, BenchFailed, type Figures, type Scenario } from "../Scenario.ts"
import { Ledger } from "../sqlite/Ledger.ts"
import * as LedgerCluster from "../sqlite/LedgerCluster.ts"
import { fail } from "../sqlite/LedgerCluster.ts"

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
  run: (bench) => Effect.mapError(run(bench), ({ message }) => new BenchFailed({ message }))
}

/** With its other columns, a row has about 1 kB. */
const noteBytes = 980
const rowsPerFillCommand = 50
const accountCount = 100_000
const writerCount = 4

/** Runs the phases, and returns the caption of the table. */
const run = Effect.fnUntraced(function* (bench: Bench) {
  const rows = bench.isQuick ? 30_000 : 1_000_000
  const nodes = yield* LedgerCluster.make({ directory: bench.directory, bootstrapMembers: 2 })
  const bootstrapMembers = nodes.slice(0, 2)
  yield* LedgerCluster.startAll(bootstrapMembers)
  const ledger = yield* LedgerCluster.connect(Ledger, bootstrapMembers)
  // Once a write has succeeded, the first election is over. Any later one counts as a failure.
  yield* ledger.Put({ key: "begin", value: "" })

  /** The highest value of each figure, over all nodes, since the current phase began. */
  let highest: Record<string, number> = {}
  const recordHighest = (figures: Figures) => {
    for (const [name, value] of Object.entries(figures)) highest[name] = Math.max(highest[name] ?? 0, value)
  }
  // A node reports its longest block since the previous probe. So every answer must be recorded, including
  // those that `awaitCaughtUp` gets, or a block would go unnoticed.
  const recordedNodes = nodes.map((node) => ({
    ...node,
    probe: Effect.tap(node.probe, (figures) => Effect.sync(() => recordHighest(figures)))
  }))
  const probeAll = Effect.forEach(recordedNodes, ({ probe }) => probe)
  const probeForever = Effect.forever(Effect.andThen(Effect.sleep("250 millis"), probeAll))
  yield* probeAll
  /** The highest term at the end of the previous phase. */
  let previousTerm = highest["term"]!
  const phasesWithElection: Array<string> = []

  let sentCount = 0
  /** Sends one command that inserts `rowCount` rows. */
  const write = Effect.fnUntraced(function* (rowCount: number) {
    const name = String(sentCount)
    sentCount++
    const notes = Array.from({ length: rowCount }, (_, row) => `${name}/${row}`.padEnd(noteBytes, "x"))
    const beganMillis = performance.now()
    yield* ledger.Record({ name, account: LedgerCluster.scatter(sentCount, accountCount), notes })
    recordHighest({
      slowestWriteMillis: performance.now() - beganMillis,
      writes: (highest["writes"] ?? 0) + 1
    })
  })
  // This fiber ends only if a write fails.
  const writeForever = Effect.forever(Effect.andThen(write(1), Effect.sleep("10 millis")))
  const writers = yield* Effect.forkScoped(
    Effect.raceAllFirst(Array.from({ length: writerCount }, () => writeForever))
  )

  /**
   * Runs `action` while the nodes are probed, and reports a row of the table. Fails as soon as a write does.
   */
  const measurePhase = Effect.fnUntraced(function* <E>(what: string, action: Effect.Effect<unknown, E>) {
    highest = {}
    const beganMillis = performance.now()
    yield* action.pipe(Effect.raceFirst(Fiber.join(writers)), Effect.raceFirst(probeForever))
    recordHighest({ seconds: (performance.now() - beganMillis) / 1000 })
    yield* probeAll
    yield* bench.report({ subject: "effect-raft", case: { what }, round: 1, figures: highest })
    if (highest["term"]! > previousTerm) phasesWithElection.push(what)
    previousTerm = highest["term"]!
  })

  const n1 = recordedNodes[0]!
  const n2 = recordedNodes[1]!
  const newcomer = recordedNodes[2]!
  /** Which of the two bootstrap members leads now. */
  const findRoles = Effect.map(probeAll, ([figuresOfN1]) =>
    figuresOfN1!["isLeader"] === 1 ? { leader: n1, follower: n2 } : { leader: n2, follower: n1 }
  )

  // Phase 1: fill the database.
  const fillCommands = Array.from({ length: rows / rowsPerFillCommand })
  yield* measurePhase(
    "fill",
    Effect.forEach(fillCommands, () => write(rowsPerFillCommand), { concurrency: 2, discard: true })
  )

  // Phase 2: the third node joins. On SIGUSR2, the leader's process adds it to the cluster.
  yield* newcomer.start
  const { leader } = yield* findRoles
  const addNewcomer = Effect.sync(() => process.kill(leader.pid(), "SIGUSR2"))
  // The first wait ends when the newcomer has what the others had when it began. The second is for the writes
  // that were made in the meantime.
  const awaitNewcomer = LedgerCluster.awaitCaughtUp(newcomer, recordedNodes)
  yield* measurePhase("an empty node joins", Effect.all([addNewcomer, awaitNewcomer, awaitNewcomer]))

  // Phase 3: only the writers run.
  yield* measurePhase("writes", Effect.sleep(bench.isQuick ? "1 second" : "10 seconds"))

  // Phase 4: a follower restarts. If it installed a snapshot, its database would get a new file name.
  const { follower } = yield* findRoles
  const databasePath = follower.databasePath()
  yield* follower.kill("SIGKILL")
  yield* measurePhase(
    "a follower restarts after kill -9",
    Effect.andThen(follower.start, LedgerCluster.awaitCaughtUp(follower, recordedNodes))
  )
  const restartCpuMillis = ProcessUsage.of(follower.pid()).cpuMicros / 1000
  if (follower.databasePath() !== databasePath) return yield* fail("The restarted follower needed a snapshot")

  yield* Fiber.interrupt(writers)
  yield* LedgerCluster.stopAndCompare(nodes, ledger.Put)
  if (phasesWithElection.length > 0) {
    return yield* fail(`There was an election during: ${phasesWithElection.join("; ")}`)
  }
  const megabytes = Math.round(NodeFs.statSync(databasePath).size / 1e6)
  return `${rows} rows, ${megabytes} MB: no election, no failed call, equal rows. The restart took ${restartCpuMillis} ms of CPU time.`
})
