/**
 * Tests that a SQL migration is atomic, by sending SIGKILL at random moments of it. A node runs a migration
 * in a child process, and the rounds of the test take turns in killing the node and that child process.
 *
 * The cluster has one node, with real files. The node that is killed is a process of `club-node.ts`. Between
 * the kills, the node runs in the test's process, on the same directory.
 */
import * as Caller from "@effect-raft/core/Caller"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { fileURLToPath } from "node:url"
import { start, temporaryDirectory } from "../support/Command.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import * as Children from "../support/fixtures/SqlChildren.ts"
import { bookCount, makeClub } from "../../packages/sqlite/test/support/Club.ts"

const rounds = scaled(4)

/** What each book of the club costs before the first migration. */
const initialPrice = 7
/** A WAL above this size shows that the migration has begun to write. */
const migratingWalBytes = 1e6

const until = (isDone: () => boolean) => FileCluster.waitUntil(Effect.sync(isDone), Boolean)

/**
 * The migration with this number, counted from 1. It raises each price by 1, and replaces the previous
 * migration's table with `covers<number>`. It writes more than SQLite's cache holds, so that uncommitted
 * pages get into the WAL.
 */
const makeScript = (
  number: number
) => `UPDATE books SET price = price + 1; DROP TABLE IF EXISTS covers${number - 1};
  CREATE TABLE covers${number} AS SELECT id, zeroblob(1000) FROM books; CREATE INDEX by_id ON covers${number} (id)`

/** What `describeFiles` must return after this many migrations. */
const describeAfter = (migrations: number) => ({
  // The schema names the table twice: once for itself, and once for its index.
  tables: `covers${migrations},covers${migrations}`,
  prices: bookCount * (initialPrice + migrations),
  integrity: "ok"
})

/**
 * Returns the `covers` tables of the database in `directory`, the sum of its prices, and the result of
 * SQLite's integrity check. It reads a copy, so that the node's next start has to recover the WAL itself.
 */
const describeFiles = Effect.fnUntraced(function* (directory: string) {
  const copy = yield* temporaryDirectory
  for (const name of fs.readdirSync(directory).filter((each) => /\.db(-wal)?$/.test(each)))
    fs.copyFileSync(NodePath.join(directory, name), NodePath.join(copy, name))
  const db = new DatabaseSync(NodePath.join(copy, "state.0.db"))
  const found = db
    .prepare(`SELECT group_concat(tbl_name) AS tables, (SELECT sum(price) FROM books) AS prices,
    (SELECT * FROM pragma_integrity_check) AS integrity FROM sqlite_schema WHERE tbl_name GLOB 'covers*'`)
    .get()
  db.close()
  return { ...found }
}, Effect.scoped)

/**
 * Starts a node's process, and waits until its child process writes to the WAL, because an earlier kill would
 * change no file. `awaitBothEnded` waits until neither process is left, and returns the node's output.
 */
const startMigration = Effect.fnUntraced(function* (directory: string, scripts: ReadonlyArray<string>) {
  const program = fileURLToPath(new URL("./club-node.ts", import.meta.url))
  const node = yield* start([directory, ...scripts], "", { program })
  let hasEnded = false
  yield* Effect.forkScoped(
    Effect.map(node.ended, () => {
      hasEnded = true
    })
  )
  const [child] = yield* FileCluster.waitUntil(
    Effect.sync(() => Children.listPids(node.pid)),
    ({ length }) => length > 0 || hasEnded
  )
  expect(child, node.stderr()).toBeDefined()
  const wal = NodePath.join(directory, "state.0.db-wal")
  const walBytes = () => fs.statSync(wal, { throwIfNoEntry: false })?.size ?? 0
  yield* until(() => hasEnded || walBytes() > migratingWalBytes)
  return {
    node,
    child: child!,
    awaitBothEnded: Effect.map(
      until(() => hasEnded && !Children.isRunning(child!)),
      () => node.stdout() + node.stderr()
    )
  }
})

it.live(
  "a kill during a migration leaves the old schema or the new one, no process remains, and the next start completes the migration",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const directory = cluster.directoryOf("n1")
      /** The migrations so far. */
      const scripts: Array<string> = []
      /** Adds the next migration, and returns its number. */
      const addMigration = () => {
        scripts.push(makeScript(scripts.length + 1))
        return scripts.length
      }
      /** Starts the node in the test's process, and returns its client. */
      const startInProcess = Effect.suspend(() => {
        const Club = makeClub(...scripts)
        return Effect.map(cluster.start("n1", Club), Context.get(Club))
      })
      /** Runs the node until it answers a query, which it does only after it has applied all migrations. */
      const completeMigrations = Effect.gen(function* () {
        const club = yield* startInProcess
        yield* Caller.asServer(club.Look())
        yield* cluster.stop("n1")
      })

      // Fill the table, which begins with one book. Apply the first migration, so that each later one has a
      // table to drop.
      const club = yield* startInProcess
      yield* Caller.asServer(club.Buy({ count: bookCount - 1 }))
      yield* cluster.stop("n1")
      addMigration()
      yield* completeMigrations

      // Measure how long a migration takes on this host.
      addMigration()
      const undisturbed = yield* startMigration(directory, scripts)
      const beganMillis = performance.now()
      yield* until(() => !Children.isRunning(undisturbed.child))
      const tookMillis = performance.now() - beganMillis
      yield* undisturbed.awaitBothEnded

      for (let round = 0; round < rounds; round++) {
        const number = addMigration()
        const { awaitBothEnded, child, node } = yield* startMigration(directory, scripts)

        // The kills are spread over 1.5 times the measured duration, so that some come after the commit. Each
        // round picks a random moment in its own share of that time.
        const fraction = (round + (yield* Random.next)) / rounds
        yield* Effect.sleep(1.5 * tookMillis * fraction)
        const isNodeKilled = round % 2 === 0
        if (isNodeKilled) {
          node.kill("SIGKILL")
        } else if (Children.isRunning(child)) {
          // Unlike `process.kill`, this does not throw if the child process has just ended.
          spawnSync("/bin/sh", ["-c", `kill -9 ${child}`])
        }

        // The files have the whole migration, or nothing of it.
        const output = yield* awaitBothEnded
        const code = yield* node.ended
        if (!isNodeKilled && code !== 0) expect(output).toContain("the child process was lost")
        const found = yield* describeFiles(directory)
        yield* Effect.log(`Migration ${number}: the node has ended with ${code}`, found["tables"])
        expect([describeAfter(number - 1), describeAfter(number)]).toContainEqual(found)

        // The next start completes it.
        yield* completeMigrations
        expect(yield* describeFiles(directory)).toEqual(describeAfter(number))
      }
    }),
  60_000 + rounds * 30_000
)
