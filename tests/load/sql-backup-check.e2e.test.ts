/** The integrity check of the copy for a backup or a peer, on real files. */
import { RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { filesOf, namesIn } from "../../packages/sqlite/test/support/Files.ts"
import { define } from "../../packages/sqlite/test/support/Notes.ts"
import * as Scripts from "../../packages/sqlite/test/support/Scripts.ts"

const scripts = [
  "CREATE INDEX by_text ON notes (text); INSERT INTO notes VALUES ('needle')",
  // These are sound, although the CHECK is true only at the time of its migration.
  `CREATE TABLE times (at CHECK (at = unixepoch('subsec')), day AS (date(at, 'unixepoch')));
   CREATE INDEX by_day ON times (day); INSERT INTO times VALUES (unixepoch('subsec'));
   CREATE VIRTUAL TABLE words USING fts5(text); INSERT INTO words VALUES ('red fox')`
]

const listFiles = (directory: string) => namesIn(directory).filter((name) => name.startsWith("state"))

const takeBackup = RaftNode.RaftNode.use(({ backup }) =>
  Effect.scoped(Effect.flatMap(backup, ({ bytes }) => Stream.runDrain(bytes)))
)

const flipBitInIndex = (path: string) => {
  const db = new DatabaseSync(path)
  const page = Number(
    db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'by_text'").get()!["rootpage"]
  )
  db.close()
  const bytes = NodeFs.readFileSync(path)
  bytes[bytes.indexOf("needle", (page - 1) * 4096)]! ^= 1
  NodeFs.writeFileSync(path, bytes)
}

it.live(
  "a flipped bit in an index is a warning and a metric, the node serves on, and REINDEX repairs it",
  () => {
    const lines: Array<string> = []
    return Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")
      const startAndCheck = Effect.fnUntraced(function* (Notes: ReturnType<typeof define>) {
        const services = yield* cluster.start("n1", Notes)
        const { Add } = Context.get(services, Notes)
        yield* Add()
        yield* Effect.provide(takeBackup, services)
        // The copy is removed after its check.
        yield* FileCluster.waitUntil(
          Effect.sync(() => listFiles(directory)),
          ({ length }) => length === filesOf(0).length
        )
        yield* Add()
        const metrics = yield* Effect.provide(Metric.snapshot, services)
        yield* cluster.stop("n1")
        return metrics.find(({ id }) => id === "raft_backup_damaged")
      })
      const gauge = (value: number) => ({ attributes: { node: "n1" }, state: { value } })

      expect(yield* startAndCheck(define(...scripts))).toMatchObject(gauge(0))
      flipBitInIndex(`${directory}/state.0.db`)
      expect(yield* startAndCheck(define(...scripts))).toMatchObject(gauge(1))
      expect(yield* startAndCheck(define(...scripts, "REINDEX"))).toMatchObject(gauge(0))
      expect(lines.filter((line) => line.includes("backup"))).toEqual([
        expect.stringMatching(/damaged: .*index by_text/)
      ])
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  }
)

it.live(
  "neither backups nor a stop wait for a check that would take minutes, and only one copy is kept",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")
      const Notes = define(
        `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO notes SELECT printf('%999d', i) FROM n`
      )
      const first = yield* cluster.start("n1", Notes)
      yield* Effect.andThen(Context.get(first, Notes).Add(), Effect.provide(takeBackup, first))
      yield* cluster.stop("n1")
      // The index is built with a fast stand-in for a function that is slow in the check, except for the
      // first rows, which may be in SQLite's cache.
      const db = new DatabaseSync(`${directory}/state.0.db`)
      db.function("zeroblob", { deterministic: true }, (_) => null)
      db.exec("CREATE INDEX slow ON notes (text) WHERE hex(zeroblob((text + 0 > 5000) * 20000000)) = 'x'")
      db.close()

      const services = yield* cluster.start("n1", Notes)
      yield* Effect.provide(Effect.replicateEffect(takeBackup, 3), services)
      expect(listFiles(directory)).toEqual([...filesOf(0), "state.export-1"])
      yield* cluster.stop("n1")
      expect(listFiles(directory)).toEqual(["state.0.db"])
    })
)

it.live(
  "a disputed leader with a damaged index stops, instead of copying the damage to the node that decides",
  () =>
    Effect.gen(function* () {
      const App = Scripts.define(
        "CREATE TABLE notes (text TEXT, n INT); CREATE INDEX by_text ON notes (text); INSERT INTO notes VALUES ('needle', 0)"
      )
      const cluster = yield* FileCluster.make(["n1", "n2", "n3"], {
        snapshotEveryEntries: 5,
        snapshotTrailingEntries: 1
      })
      const start = (id: string) =>
        Effect.map(cluster.start(id, App), (services) => ({
          ...Context.get(services, App),
          node: Context.get(services, RaftNode.RaftNode)
        }))
      const awaitHealth = ({ status }: RaftNode.RaftNode["Service"], state: string) =>
        FileCluster.waitUntil(status, ({ health }) => health.state === state)
      const [first, healthy] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
      yield* awaitHealth(first.node, "Healthy")
      yield* Effect.andThen(Effect.scoped(first.node.backup), cluster.stop("n1"))
      flipBitInIndex(`${cluster.directoryOf("n1")}/state.0.db`)
      const damaged = yield* start("n1")
      yield* awaitHealth(damaged.node, "Healthy")
      yield* (yield* cluster.leader).transferLeadership({ to: "n1" })
      yield* cluster.stop("n3")

      const { lastIndex } = yield* damaged.node.status
      const write = damaged.Run({ text: "UPDATE notes SET n = 0" })
      yield* FileCluster.waitUntil(
        Effect.andThen(write, damaged.node.log),
        ({ baseIndex }) => baseIndex > lastIndex
      )
      yield* damaged.Run({ text: "UPDATE notes SET n = 1 WHERE text = 'needle'" })
      yield* awaitHealth(damaged.node, "Diverged")
      const late = yield* start("n3")

      const { message } = yield* Effect.flip(Effect.raceFirst(damaged.node.failure, healthy.node.failure))
      expect(message).toMatch(/n1 is damaged.*index by_text/)
      for (const { Ask, node } of [late, healthy]) {
        yield* awaitHealth(node, "Healthy")
        expect(yield* Ask({ text: "SELECT n FROM notes WHERE text = 'needle'" })).toBe("1")
      }
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
