/**
 * The scenario `pnpm bench sqlite-faults`, which checks correctness rather than speed. Three processes run a
 * SQL state machine while clients write to it. The nodes are killed, lose the part of SQLite's WAL that was
 * not fsynced, and stay away until they need a snapshot. One node also gets a write error from its disk.
 *
 * The scenario fails unless, at the end, every acknowledged command has been applied exactly once, no refused
 * command has been applied, and all nodes have the same rows. Its table only counts the faults.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import { BenchFailed, type Scenario } from "../Scenario.ts"
import { Ledger } from "../sqlite/Ledger.ts"
import * as LedgerCluster from "../sqlite/LedgerCluster.ts"
import { fail } from "../sqlite/LedgerCluster.ts"
import * as PowerLoss from "../sqlite/PowerLoss.ts"

export const sqliteFaults: Scenario = {
  name: "sqlite-faults",
  summary:
    "a state in SQLite through kill -9, the loss of its unflushed WAL, snapshot installs and a write error",
  layout: {
    columns: [
      { figure: "acknowledged", title: "acknowledged, each applied once", decimals: 0 },
      { figure: "kills", title: "kill -9", decimals: 0 },
      { figure: "cuts", title: "WAL cuts", decimals: 0 },
      { figure: "installs", title: "snapshot installs", decimals: 0 },
      { figure: "writeErrors", title: "write errors", decimals: 0 }
    ]
  },
  run: ({ directory, isQuick, report }) =>
    run({ directory, rounds: isQuick ? 3 : 30, hasWriteError: !isQuick }).pipe(
      Effect.flatMap((figures) => report({ subject: "effect-raft", case: {}, round: 1, figures })),
      Effect.mapError(({ message }) => new BenchFailed({ message }))
    )
}

const writerCount = 16
const accountCount = 5000
const noteBytes = 500

/**
 * Snapshots and comparisons of digests are far more frequent than by default, so that a short run has many.
 */
const config = {
  snapshotEveryEntries: 200,
  snapshotTrailingEntries: 400,
  consistencyCheckInterval: "1 second"
} as const

/**
 * A follower gets a snapshot if it is more than `snapshotTrailingEntries` behind the leader's newest one.
 * That snapshot is itself somewhat behind the log, so this number allows three intervals between snapshots
 * for it.
 */
const missedWritesForSnapshot = config.snapshotTrailingEntries + 3 * config.snapshotEveryEntries

/** Larger than a segment of the Raft log (16 MiB), so that only SQLite's files can reach it. */
const fileLimitBytes = 24 * 1024 * 1024

/** Injects the faults and checks the result. Returns how many faults and acknowledged writes there were. */
export const run = Effect.fnUntraced(function* (options: {
  readonly directory: string
  /** Each round kills and restarts the leader, a random node, or all nodes, in this rotation. */
  readonly rounds: number
  /** Whether a node also gets a write error after the last round. This needs the program `prlimit`. */
  readonly hasWriteError: boolean
}) {
  const nodes = yield* LedgerCluster.make({
    ...options,
    bootstrapMembers: 3,
    config,
    // The nodes record their fsyncs, so that `PowerLoss.cutWal` knows what it may cut off.
    env: { RECORD_FLUSHES: "1" }
  })
  yield* LedgerCluster.startAll(nodes)
  const ledger = yield* LedgerCluster.connect(Ledger, nodes)

  // Each command has a unique name, which it stores in one row. A command whose outcome is unknown is in
  // neither set, because it may or may not have been applied.
  const acknowledged = new Set<string>()
  const refused = new Set<string>()
  let sentCount = 0
  const write = Effect.suspend(() => {
    const name = String(sentCount)
    sentCount++
    const account = LedgerCluster.scatter(sentCount, accountCount)
    return Effect.matchEffect(ledger.Record({ name, account, notes: [name.padEnd(noteBytes, "x")] }), {
      onSuccess: () => Effect.sync(() => acknowledged.add(name)),
      onFailure: (error) => {
        const hadNoEffect = error._tag !== "RaftError" || error.outcome === "none"
        if (hadNoEffect) refused.add(name)
        return Effect.sleep("50 millis")
      }
    })
  })
  const writers = yield* Effect.forEach(Array.from({ length: writerCount }), () =>
    Effect.forkScoped(Effect.forever(write))
  )
  const awaitMoreWrites = (count: number) =>
    Effect.suspend(() => {
      const goal = acknowledged.size + count
      return LedgerCluster.waitUntil(
        `${count} more writes`,
        nodes,
        Effect.sync(() => acknowledged.size >= goal)
      )
    })

  /** `cuts` counts only the crashes in which a WAL really had something to lose. */
  const faults = { kills: 0, cuts: 0, writeErrors: 0 }
  const crash = Effect.fnUntraced(function* (victims: Nodes, { losesWal }: { readonly losesWal: boolean }) {
    yield* Effect.forEach(victims, ({ kill }) => kill("SIGKILL"), { concurrency: "unbounded" })
    faults.kills += victims.length
    if (!losesWal) return
    for (const victim of victims) {
      const lostBytes = PowerLoss.cutWal(victim.databasePath())
      if (lostBytes > 0) faults.cuts++
    }
  })

  for (let round = 0; round < options.rounds; round++) {
    // The random number of writes moves the crash to different points between two snapshots.
    yield* awaitMoreWrites(yield* Random.nextIntBetween(100, 2 * config.snapshotEveryEntries))
    const target = targets[round % targets.length]!
    const victims = yield* chooseVictims(nodes, target)
    // In every fourth round only the processes die, and their files stay as they are.
    yield* crash(victims, { losesWal: round % 4 !== 3 })

    // The random node stays away until it needs a snapshot.
    if (target === "randomNode") yield* awaitMoreWrites(missedWritesForSnapshot)
    yield* LedgerCluster.startAll(victims)

    // Every other time, it crashes again at some point of the snapshot's transfer or installation.
    if (target === "randomNode" && round % 2 === 0) {
      yield* Effect.sleep(yield* Random.nextIntBetween(100, 1500))
      yield* crash(victims, { losesWal: true })
      yield* LedgerCluster.startAll(victims)
    }
    for (const victim of victims) yield* LedgerCluster.awaitCaughtUp(victim, nodes)
  }

  if (options.hasWriteError) {
    const victim = nodes[0]!
    yield* stopWithWriteError(victim)
    faults.writeErrors++
    yield* victim.start
  }

  // The cluster must still accept writes. Then check the databases.
  yield* awaitMoreWrites(100)
  yield* Fiber.interruptAll(writers)
  yield* LedgerCluster.stopAndCompare(nodes, ledger.Put)
  yield* checkAppliedOnce(nodes[0]!, acknowledged, refused)

  // A database's generation starts at 0, and increases when a snapshot is installed.
  const installs = nodes.reduce((sum, node) => sum + node.generation(), 0)
  return { ...faults, installs, acknowledged: acknowledged.size }
}, Effect.scoped)

type Nodes = ReadonlyArray<LedgerCluster.Node>

const targets = ["leader", "randomNode", "all"] as const

/** The nodes to kill in a round. The target "leader" gives none if no node leads at this moment. */
const chooseVictims = Effect.fnUntraced(function* (nodes: Nodes, target: (typeof targets)[number]) {
  const probes = yield* Effect.forEach(nodes, ({ probe }) => probe)
  const randomIndex = yield* Random.nextIntBetween(0, nodes.length - 1)
  const victimsByTarget = {
    leader: nodes.filter((_, index) => probes[index]!["isLeader"] === 1),
    randomNode: [nodes[randomIndex]!],
    all: nodes
  }
  return victimsByTarget[target]
})

/**
 * Limits the size of the files that a running node may write, and waits until the writers have made one of
 * SQLite's files that large. Fails unless the node then exits with status 1 and logs an error of the disk.
 */
const stopWithWriteError = Effect.fnUntraced(function* (victim: LedgerCluster.Node) {
  NodeChildProcess.execFileSync("prlimit", [`--pid=${victim.pid()}`, `--fsize=${fileLimitBytes}`])
  const status = yield* Effect.timeout(victim.exited, "5 minutes")
  const log = NodeFs.readFileSync(victim.logFile, "utf8").slice(-5000)
  if (status !== 1 || !/state\.\d+\.db: the disk reports an error/.test(log)) {
    return yield* fail(
      `${victim.id} exited with ${status}: expected 1 and an error of the disk. Its log:\n${log}`
    )
  }
})

/** Fails unless the node's database has each acknowledged command, no refused one, and no command twice. */
const checkAppliedOnce = Effect.fnUntraced(function* (
  node: LedgerCluster.Node,
  acknowledged: ReadonlySet<string>,
  refused: ReadonlySet<string>
) {
  const rows = LedgerCluster.readDatabase(node, (db) => db.prepare("SELECT name FROM entries").all())
  const applied = new Set(rows.map(({ name }) => String(name)))

  const lost = [...acknowledged].filter((name) => !applied.has(name))
  if (lost.length > 0) return yield* fail(`Acknowledged commands are lost: ${lost.slice(0, 20).join()}`)

  const wronglyApplied = [...refused].filter((name) => applied.has(name))
  if (wronglyApplied.length > 0) {
    return yield* fail(`Refused commands were applied: ${wronglyApplied.slice(0, 20).join()}`)
  }

  const duplicateCount = rows.length - applied.size
  if (duplicateCount > 0) return yield* fail(`${duplicateCount} commands were applied twice`)
})
