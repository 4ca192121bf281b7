/**
 * Tests a cluster in which one of three databases is damaged. The two healthy nodes must keep running and
 * stay equal, whichever node leads.
 *
 * Only the leader runs a command's handler. Every node then _replays_ the statements that it has logged, and
 * compares their results with the leader's. A node that finds a difference adds it to its _digest_, the hash
 * of its state, and asks all nodes to compare their digests. A node whose digest differs from the majority's
 * is _outvoted_, and stops (see docs/decisions/checked-replay.md).
 *
 * The nodes run in virtual time, with real SQLite databases in memory, whose bytes the tests change. The
 * command `Run` and the query `Ask` execute the SQL in their payload, and `withLog` passes the nodes' log
 * lines to a test.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import { DatabaseSync } from "node:sqlite"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { Database } from "../../../src/internal/sql/Database.ts"
import { define, withLog } from "../../support/Scripts.ts"

/** A WITH clause for a table `n`, whose column `i` counts from 1 to `rows`. */
const withNumbers = (rows: number) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})`

/**
 * Eight users with orders and tags, in tables with several kinds of indexes and constraints.
 *
 * `ballast` is larger than the 512 KiB that a digest reads at once. So a digest reads it, and only the last
 * rows of the other tables, and it is the replay that has to notice the damage.
 */
const App = define(`
  CREATE TABLE ballast (value); INSERT INTO ballast VALUES (zeroblob(530000));
  CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, visits INT CHECK (visits >= 0), profile TEXT) STRICT;
  CREATE TABLE orders (id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE, price REAL);
  CREATE INDEX by_user ON orders (user);
  CREATE TABLE tags (name TEXT REFERENCES users (name) DEFERRABLE INITIALLY DEFERRED, tag, PRIMARY KEY (name, tag)) WITHOUT ROWID;
  ${withNumbers(8)} INSERT INTO users SELECT i, 'user' || i, i, json_object('age', i) FROM n;
  ${withNumbers(16)} INSERT INTO orders SELECT i, 1 + i % 8, i / 4.0 FROM n;
  INSERT INTO tags SELECT name, 'old' FROM users`)

/** The index that SQLite makes for the unique names of the users. */
const nameIndex = "sqlite_autoindex_users_1"

/** The tables and indexes that the random test damages. SQLite stores each as a B-tree. */
const trees = ["users", nameIndex, "orders", "by_user", "tags"]

/** The names of all users, computed without reading their table. */
const allNames = "(SELECT 'user' || value FROM json_each('[1,2,3,4,5,6,7,8]'))"
const countVisits = `UPDATE users SET visits = visits + 1 WHERE name IN ${allNames}`
const updateProfiles = "UPDATE users SET profile = json_set(profile, '$.name', name)"

/** Together, these commands reach every row through its table and through each index. */
const commands = [
  countVisits,
  updateProfiles,
  `INSERT OR IGNORE INTO users (name, visits) SELECT *, 0 FROM ${allNames}`,
  "UPDATE orders SET price = price * 2 WHERE user IN (1, 2, 3, 4, 5, 6, 7, 8)",
  "INSERT INTO orders (user, price) SELECT user, price FROM orders",
  "INSERT INTO tags SELECT name, 'new' FROM users",
  "UPDATE tags SET tag = tag || '!'",
  "DELETE FROM tags WHERE name > 'user4'; DELETE FROM users WHERE id > 4"
]

/** Reads the three tables. The zeros give them the same number of columns. */
const selectAllRows =
  "SELECT * FROM users UNION ALL SELECT *, 0 FROM orders UNION ALL SELECT *, 0, 0 FROM tags"

// The layout of a leaf page in SQLite's file format. The header is followed by a pointer to each cell, then
// by unused space, and then by the cells, which hold the rows.
const pageBytes = 4096
const pageHeaderBytes = 8
const cellPointerBytes = 2
/** Where the header has the number of cells. */
const cellCountOffset = 3
/** Where the header has the offset at which the cells begin. */
const cellsStartOffset = 5

/** Starts a cluster, and chooses a node with this role as the one to damage. It does no damage yet. */
const start = Effect.fnUntraced(function* (seed: string, role: "leader" | "follower") {
  // The periodic comparison of digests never comes, so only one that a node asks for can find the damage.
  const config = { consistencyCheckIntervalMillis: 3_600_000 }
  const cluster = yield* TestCluster.make(App, {
    size: 3,
    seed,
    config,
    isDeterministic: false,
    trace: false
  })
  // Once a node answers a query, it has created its tables.
  for (const id of cluster.nodeIds) yield* cluster.at(id).Ask({ text: "SELECT 1" })
  const leader = yield* cluster.awaitLeader()
  const damaged = role === "leader" ? leader : cluster.nodeIds.find((id) => id !== leader)!
  const healthy = cluster.nodeIds.filter((id) => id !== damaged)
  // Some damage goes unnoticed, so this node may stop, but need not.
  cluster.testbed.failures.expect(({ address }) => address === damaged)
  const database = cluster.stateOf(damaged)
  assert(database instanceof Database)
  const stopReason = (id: string) => cluster.local(id).running.stopped()

  /** Changes the bytes of a table or index of the damaged node. Each fits into one page. */
  const damage = (tree: string, change: (page: Buffer) => void) => {
    database.commit()
    const { db } = database
    // Pages are numbered from 1.
    const pageNumber = Number(
      db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = ?").get(tree)!["rootpage"]
    )
    const image = Buffer.from(db.serialize())
    change(image.subarray((pageNumber - 1) * pageBytes, pageNumber * pageBytes))
    const changed = new DatabaseSync(":memory:")
    changed.deserialize(image)
    database.use(changed)
    db.close()
  }

  /**
   * Flips a bit in the last character of a name in `nameIndex`, so that a search no longer finds the user.
   */
  const damageIndexedName = (name: string) =>
    damage(nameIndex, (page) => {
      const lastCharacter = page.lastIndexOf(name) + name.length - 1
      page[lastCharacter]! ^= 0x40
    })

  const awaitStop = cluster.until("the damaged node stops", () => stopReason(damaged) !== undefined)

  /**
   * Checks that the cluster still accepts a command, and that both healthy nodes run and have the same rows.
   */
  const expectHealthy = Effect.gen(function* () {
    yield* cluster.client.Run({ text: "INSERT INTO ballast VALUES (1)" })
    const [one, other] = yield* Effect.forEach(healthy, (id) => cluster.at(id).Ask({ text: selectAllRows }))
    expect(one).toBe(other)
    expect(healthy.map(stopReason)).toEqual([undefined, undefined])
  })
  return { cluster, damaged, healthy, stopReason, damage, damageIndexedName, awaitStop, expectHealthy }
})

it.effect.each(["leader", "follower"] as const)(
  "a %s with a damaged index is outvoted, and the log names the command",
  (role) =>
    withLog(
      Effect.fnUntraced(
        function* (lines) {
          const { awaitStop, cluster, damaged, expectHealthy, damageIndexedName, stopReason } = yield* start(
            "index",
            role
          )
          damageIndexedName("user8")
          // The damaged node finds no row for this command, and the others find one. The command changes no
          // value, so the rows stay equal, and the digests differ only because they include the reported
          // difference.
          yield* cluster.client.Run({ text: "UPDATE users SET visits = visits WHERE name = 'user8'" })
          yield* awaitStop
          expect(stopReason(damaged)).toMatchObject({ _tag: "StateDiverged", database: { isOutvoted: true } })
          yield* expectHealthy

          // Each node whose result is not the leader's logs and counts that. If the leader is damaged, both
          // followers do.
          const findings = lines.filter((line) =>
            /command Run at index \d+, the statement "UPDATE users.*check its rows/.test(line)
          )
          expect(findings).toHaveLength(role === "leader" ? 2 : 1)
          const counters = (yield* Metric.snapshot).filter(({ id }) => id === "raft_replay_differences_total")
          expect(counters).toHaveLength(findings.length)
        },
        Effect.provideService(Metric.MetricRegistry, new Map())
      )
    )
)

it.effect(
  "two nodes that disagree both keep running, until the third returns and the damaged one is outvoted",
  () =>
    withLog(
      Effect.fnUntraced(function* () {
        const { awaitStop, cluster, damaged, expectHealthy, damageIndexedName, healthy } = yield* start(
          "dispute",
          "leader"
        )

        // With one healthy node down, neither of the two digests has a majority.
        yield* cluster.stop(healthy[0]!)
        damageIndexedName("user8")
        yield* cluster.client.Run({ text: countVisits })
        yield* cluster.advance("5 seconds")
        for (const id of [damaged, healthy[1]!])
          expect((yield* cluster.raftNode(id).status).health.state).toBe("Diverged")

        // A starting node compares its state with its peers' before it serves. Both healthy nodes now do that
        // at once, so the only node that has passed this check is the damaged one. It must lose all the same.
        yield* cluster.restart(healthy[1]!)
        yield* cluster.start(healthy[0]!)
        yield* awaitStop
        yield* expectHealthy
      })
    )
)

it.effect("a leader that misses an idempotency key in its index, and runs a command twice, is outvoted", () =>
  withLog(
    Effect.fnUntraced(function* () {
      const { awaitStop, cluster, damage, damaged, expectHealthy } = yield* start("key", "leader")
      const sendWithKey = cluster
        .at(damaged)
        .Run({ text: countVisits }, { idempotencyKey: "3b241101-e2bb-4255-8caf-4136c566a962" })
      yield* sendWithKey

      // Empty the index of the idempotency keys. The leader then runs the duplicate, which the followers
      // skip.
      damage("raft_rows_keys_id", (page) => page.writeUInt16BE(0, cellCountOffset))
      yield* sendWithKey

      // The leader runs this command on a state that the followers don't have. They notice that, and ask for
      // a comparison of the digests.
      yield* cluster.at(damaged).Run({ text: updateProfiles })
      yield* awaitStop
      yield* expectHealthy
    })
  )
)

/** The offsets of a page's bytes, without the unused space between the cell pointers and the cells. */
const listUsedOffsets = (page: Buffer): ReadonlyArray<number> => {
  const pointersEnd = pageHeaderBytes + cellPointerBytes * page.readUInt16BE(cellCountOffset)
  const cellsStart = page.readUInt16BE(cellsStartOffset)
  return Array.from(page.keys()).filter((offset) => offset < pointersEnd || offset >= cellsStart)
}

/**
 * Flips one random bit in a new cluster, runs all `commands` in a random order, and checks the nodes. Returns
 * the tag of the error with which the damaged node has stopped, if it has.
 */
const runWithFlippedBit = Effect.fnUntraced(function* (seed: number, lines: ReadonlyArray<string>) {
  const role = seed % 2 === 0 ? "leader" : "follower"
  const { awaitStop, cluster, damage, damaged, expectHealthy, stopReason } = yield* start(`${seed}`, role)

  const fractionOfPage = yield* Random.next
  const bit = yield* Random.nextIntBetween(0, 7)
  damage(trees[seed % trees.length]!, (page) => {
    const usedOffsets = listUsedOffsets(page)
    const offset = usedOffsets[Math.floor(fractionOfPage * usedOffsets.length)]!
    page[offset]! ^= 1 << bit
  })

  // A damaged leader may refuse a command, so failures are ignored.
  for (const text of yield* Random.shuffle(commands)) yield* Effect.result(cluster.client.Run({ text }))
  yield* cluster.advance("300 millis")

  const hasReplayDiffered = lines.some((line) => line.includes("Both ran SQLite"))
  if (hasReplayDiffered) yield* awaitStop
  yield* expectHealthy
  return stopReason(damaged)?._tag
})

it.effect(
  "a random flipped bit never stops a healthy node, and stops the damaged one whenever a replay differs",
  () =>
    Effect.gen(function* () {
      const seeds = Array.from({ length: scaled(200) }, (_, seed) => seed)
      const stopReasons = yield* Effect.forEach(seeds, (seed) =>
        withLog((lines) => runWithFlippedBit(seed, lines)).pipe(Effect.scoped, Random.withSeed(seed))
      )
      // Some flips go unnoticed, and SQLite detects others by itself. Enough must be left for the comparison
      // of digests to find, or this test would prove little.
      const divergedCount = stopReasons.filter((reason) => reason === "StateDiverged").length
      expect(divergedCount).toBeGreaterThan(seeds.length / 5)
    })
)
