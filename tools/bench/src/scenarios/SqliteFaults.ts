/**
 * Three processes of a `SqlMachine` under load are killed, lose the part of SQLite's WAL that was not
 * fsynced, and stay away until they need a snapshot. At the end every acknowledged command must be there
 * once, and all rows must be equal.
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

const clients = 16
const snapshotEveryEntries = 200
const config = {
  snapshotEveryEntries,
  snapshotTrailingEntries: 400,
  consistencyCheckInterval: "1 second"
} as const

/** Larger than a segment of the log, so that only SQLite's files reach it. */
const fileLimitBytes = 24 * 1024 * 1024

export const run = Effect.fnUntraced(function* (options: {
  readonly directory: string
  readonly rounds: number
  /** Needs `prlimit`. */
  readonly hasWriteError: boolean
}) {
  const nodes = yield* LedgerCluster.make({
    ...options,
    bootstrapMembers: 3,
    config,
    env: { RECORD_FLUSHES: "1" }
  })
  const startAll = (some: typeof nodes) =>
    Effect.forEach(some, ({ start }) => start, { concurrency: "unbounded" })
  yield* startAll(nodes)
  const ledger = yield* LedgerCluster.connect(Ledger, nodes)

  const acknowledged = new Set<string>()
  const refused = new Set<string>()
  let sent = 0
  const write = Effect.suspend(() => {
    const name = String(sent++)
    return Effect.matchEffect(
      ledger.Record({ name, account: (sent * 7919) % 5000, notes: [name.padEnd(500, "x")] }),
      {
        onSuccess: () => Effect.sync(() => acknowledged.add(name)),
        onFailure: (error) => {
          if (error._tag !== "RaftError" || error.outcome === "none") refused.add(name)
          return Effect.sleep("50 millis")
        }
      }
    )
  })
  const writers = yield* Effect.forEach(Array.from({ length: clients }), () =>
    Effect.forkScoped(Effect.forever(write))
  )
  const more = (count: number) =>
    Effect.suspend(() => {
      const goal = acknowledged.size + count
      return LedgerCluster.until(
        `${count} more writes`,
        nodes,
        Effect.sync(() => acknowledged.size >= goal)
      )
    })

  const figures = { kills: 0, cuts: 0, writeErrors: 0 }
  const crash = Effect.fnUntraced(function* (victims: typeof nodes, losesWal: boolean) {
    yield* Effect.forEach(victims, ({ kill }) => kill("SIGKILL"), { concurrency: "unbounded" })
    figures.kills += victims.length
    for (const { database } of victims) if (losesWal && PowerLoss.cutWal(database()) > 0) figures.cuts++
  })

  for (let round = 0; round < options.rounds; round++) {
    yield* more(yield* Random.nextIntBetween(100, 2 * snapshotEveryEntries))
    const roles = yield* Effect.forEach(nodes, ({ probe }) => probe)
    const leader = nodes.filter((_, at) => roles[at]!["isLeader"] === 1)
    const any = [nodes[yield* Random.nextIntBetween(0, 2)]!]
    const victims = [leader, any, nodes][round % 3]!
    yield* crash(victims, round % 4 !== 3)
    if (victims === any) yield* more(config.snapshotTrailingEntries + 3 * snapshotEveryEntries)
    yield* startAll(victims)
    // Once more, at some point of the transfer or the install.
    if (victims === any && round % 2 === 0) {
      yield* Effect.sleep(yield* Random.nextIntBetween(100, 1500))
      yield* crash(victims, true)
      yield* startAll(victims)
    }
    for (const victim of victims) yield* LedgerCluster.caughtUp(victim, nodes)
  }

  if (options.hasWriteError) {
    const victim = nodes[0]!
    NodeChildProcess.execFileSync("prlimit", [`--pid=${victim.pid()}`, `--fsize=${fileLimitBytes}`])
    const status = yield* Effect.timeout(victim.exited, "5 minutes")
    const log = NodeFs.readFileSync(victim.logFile, "utf8").slice(-5000)
    if (status !== 1 || !/state\.\d+\.db: the disk reports an error/.test(log)) {
      return yield* fail(
        `${victim.id} exited with ${status}: expected 1 and an error of the disk. Its log:\n${log}`
      )
    }
    figures.writeErrors++
    yield* victim.start
  }

  yield* more(100)
  yield* Fiber.interruptAll(writers)
  yield* LedgerCluster.stopAndCompare(nodes, ledger.Put)
  const names = LedgerCluster.read(nodes[0]!, (db) => db.prepare("SELECT name FROM entries").all())
  const applied = new Set(names.map(({ name }) => String(name)))
  const lost = [...acknowledged].filter((name) => !applied.has(name))
  const phantoms = [...refused].filter((name) => applied.has(name))
  if (lost.length > 0) return yield* fail(`Acknowledged commands are lost: ${lost.slice(0, 20).join()}`)
  if (phantoms.length > 0)
    return yield* fail(`Refused commands were applied: ${phantoms.slice(0, 20).join()}`)
  if (applied.size < names.length)
    return yield* fail(`${names.length - applied.size} commands were applied twice`)
  const installs = nodes.reduce((sum, { database }) => sum + Number(/(\d+)\.db$/.exec(database())?.[1]), 0)
  return { ...figures, installs, acknowledged: acknowledged.size }
}, Effect.scoped)
