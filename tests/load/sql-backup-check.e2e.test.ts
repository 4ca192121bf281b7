/**
 * Tests when a node runs SQLite's integrity check, and what it does with the result. For a backup, or for a
 * peer that needs a snapshot, a node copies its database into a temporary file. It checks the copy for a
 * backup in the background. It checks the copy for a peer before sending it, but only if its own state
 * differs from another voter's.
 *
 * The nodes run in this process, with real files. The tests edit a database file while its node is stopped.
 * Before that they take a backup, which makes the node commit its changes to the database.
 */
import { RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { fileNamesOf, namesIn } from "../../packages/sqlite/test/support/Files.ts"
import { define } from "../../packages/sqlite/test/support/Notes.ts"
import * as Scripts from "../../packages/sqlite/test/support/Scripts.ts"
import * as LogCapture from "../support/LogCapture.ts"

/**
 * Migrations for the machine `Notes`. The first creates the index and the row that `flipBitInIndex` needs.
 */
const migrations = [
  "CREATE INDEX by_text ON notes (text); INSERT INTO notes VALUES ('needle')",
  // The check must not mistake any of these for damage: a CHECK constraint that is true only at the time of
  // the migration, an index on a generated column, and a full-text index.
  `CREATE TABLE times (at CHECK (at = unixepoch('subsec')), day AS (date(at, 'unixepoch')));
   CREATE INDEX by_day ON times (day); INSERT INTO times VALUES (unixepoch('subsec'));
   CREATE VIRTUAL TABLE words USING fts5(text); INSERT INTO words VALUES ('red fox')`
]

/** The names of the database's files and of its temporary copies, which are called `state.export-N`. */
const listDatabaseFiles = (directory: string) => namesIn(directory).filter((name) => name.startsWith("state"))

/** The files that a running node has when there is no copy. */
const openDatabaseFiles = fileNamesOf(0)

/** Reads a backup to its end, and discards it. */
const takeBackup = RaftNode.RaftNode.use(({ backup }) =>
  Effect.scoped(Effect.flatMap(backup, ({ bytes }) => Stream.runDrain(bytes)))
)

const pageBytes = 4096

/**
 * Changes the text "needle" in the index `by_text`, but not in the table, so that the index misses its row.
 */
const flipBitInIndex = (path: string) => {
  const db = new DatabaseSync(path)
  const indexPage = Number(
    db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'by_text'").get()!["rootpage"]
  )
  db.close()
  const bytes = NodeFs.readFileSync(path)
  // SQLite numbers its pages from 1.
  const offset = bytes.indexOf("needle", (indexPage - 1) * pageBytes)
  bytes[offset]! ^= 1
  NodeFs.writeFileSync(path, bytes)
}

it.live(
  "a backup reports a damaged index in a warning and a metric, the node keeps serving, and REINDEX repairs it",
  () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")
      /**
       * Runs the node until it has checked a backup, and returns the gauge that says whether that was
       * damaged.
       */
      const startAndCheck = Effect.fnUntraced(function* (Notes: ReturnType<typeof define>) {
        const services = yield* cluster.start("n1", Notes)
        const { Add } = Context.get(services, Notes)
        yield* Add()
        yield* Effect.provide(takeBackup, services)
        // The copy is removed after its check, so this waits for the check.
        yield* FileCluster.waitUntil(
          Effect.sync(() => listDatabaseFiles(directory)),
          ({ length }) => length === openDatabaseFiles.length
        )
        // Whatever the check has found, the node still accepts commands.
        yield* Add()
        const metrics = yield* Effect.provide(Metric.snapshot, services)
        yield* cluster.stop("n1")
        return metrics.find(({ id }) => id === "raft_backup_damaged")
      })
      const gauge = (value: number) => ({ attributes: { node: "n1" }, state: { value } })

      // The database is sound.
      expect(yield* startAndCheck(define(...migrations))).toMatchObject(gauge(0))

      // The index is damaged.
      flipBitInIndex(`${directory}/state.0.db`)
      expect(yield* startAndCheck(define(...migrations))).toMatchObject(gauge(1))

      // A release with one more migration repairs it.
      expect(yield* startAndCheck(define(...migrations, "REINDEX"))).toMatchObject(gauge(0))

      // Only one of the three backups has caused a warning.
      expect(logs.lines.filter((line) => line.includes("backup"))).toEqual([
        expect.stringMatching(/damaged: .*index by_text/)
      ])
    }).pipe(Effect.provide(logs.layer))
  }
)

it.live(
  "a check that would take minutes delays neither backups nor a stop, and only the copy being checked is kept",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")

      // Create 20,000 notes. Each is its own number, padded to about 1 kB.
      const Notes = define(
        `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) INSERT INTO notes SELECT printf('%999d', i) FROM n`
      )
      const first = yield* cluster.start("n1", Notes)
      yield* Context.get(first, Notes).Add()
      yield* Effect.provide(takeBackup, first)
      yield* cluster.stop("n1")

      // Add an index that is very slow to check: for each note after the 5,000th, its condition turns 20 MB
      // into hex. To build the index quickly, this connection replaces `zeroblob` with a function that does
      // nothing.
      //
      // The first notes are cheap because they may be in SQLite's cache. A node ends a check by emptying the
      // copy, and SQLite notices that only when it next reads from the file.
      const db = new DatabaseSync(`${directory}/state.0.db`)
      db.function("zeroblob", { deterministic: true }, (_) => null)
      db.exec("CREATE INDEX slow ON notes (text) WHERE hex(zeroblob((text + 0 > 5000) * 20000000)) = 'x'")
      db.close()

      // The first backup starts the check. If a backup or the stop waited for it, the test would time out.
      const services = yield* cluster.start("n1", Notes)
      yield* Effect.provide(Effect.replicateEffect(takeBackup, 3), services)
      expect(listDatabaseFiles(directory)).toEqual([...openDatabaseFiles, "state.export-1"])
      yield* cluster.stop("n1")
      expect(listDatabaseFiles(directory)).toEqual(["state.0.db"])
    })
)

// If two of three nodes have different states, the third decides which is right. A third node that got its
// state from the damaged one would side with it, and together they would outvote the healthy node.
it.live(
  "a leader whose damaged index makes its state differ from a follower's stops, instead of sending its snapshot to the third node",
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

      // Damage the index of n1, and make n1 the leader.
      const [n1BeforeDamage, healthy] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
      yield* awaitHealth(n1BeforeDamage.node, "Healthy")
      yield* Effect.scoped(n1BeforeDamage.node.backup)
      yield* cluster.stop("n1")
      flipBitInIndex(`${cluster.directoryOf("n1")}/state.0.db`)
      const damaged = yield* start("n1")
      yield* awaitHealth(damaged.node, "Healthy")
      const leader = yield* cluster.leader
      yield* leader.transferLeadership({ to: "n1" })

      // Stop n3, and write until the leader has compacted the entries that n3 lacks. It then needs a
      // snapshot.
      yield* cluster.stop("n3")
      const { lastIndex } = yield* damaged.node.status
      const write = damaged.Run({ text: "UPDATE notes SET n = 0" })
      yield* FileCluster.waitUntil(
        Effect.andThen(write, damaged.node.log),
        ({ baseIndex }) => baseIndex > lastIndex
      )

      // This statement uses the index, so it finds the row on n2, but not on n1.
      yield* damaged.Run({ text: "UPDATE notes SET n = 1 WHERE text = 'needle'" })
      yield* awaitHealth(damaged.node, "Diverged")

      // When n3 returns, n1 checks the copy for it and stops. n2 must not be the node that fails.
      const late = yield* start("n3")
      const { message } = yield* Effect.flip(Effect.raceFirst(damaged.node.failure, healthy.node.failure))
      expect(message).toMatch(/n1 is damaged.*index by_text/)

      // Both remaining nodes have the right state, in which the row was updated.
      for (const { Ask, node } of [late, healthy]) {
        yield* awaitHealth(node, "Healthy")
        expect(yield* Ask({ text: "SELECT n FROM notes WHERE text = 'needle'" })).toBe("1")
      }
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
