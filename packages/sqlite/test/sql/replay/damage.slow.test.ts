/** One of three databases is damaged. The others keep running and stay equal, whichever node leads. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import { DatabaseSync } from "node:sqlite"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { Database } from "../../../src/internal/sql/Database.ts"
import { define, withLog } from "../../support/Scripts.ts"

const count = (rows: number) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})`

/**
 * A digest reads `ballast`, and only the last rows of the other tables. So it is the replay that has to
 * notice.
 */
const App = define(`
  CREATE TABLE ballast (value); INSERT INTO ballast VALUES (zeroblob(530000));
  CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, visits INT CHECK (visits >= 0), profile TEXT) STRICT;
  CREATE TABLE orders (id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE, price REAL);
  CREATE INDEX by_user ON orders (user);
  CREATE TABLE tags (name TEXT REFERENCES users (name) DEFERRABLE INITIALLY DEFERRED, tag, PRIMARY KEY (name, tag)) WITHOUT ROWID;
  ${count(8)} INSERT INTO users SELECT i, 'user' || i, i, json_object('age', i) FROM n;
  ${count(16)} INSERT INTO orders SELECT i, 1 + i % 8, i / 4.0 FROM n;
  INSERT INTO tags SELECT name, 'old' FROM users`)
const trees = ["users", "sqlite_autoindex_users_1", "orders", "by_user", "tags"]

/** They reach every row through its table and through each index. */
const everyone = "(SELECT 'user' || value FROM json_each('[1,2,3,4,5,6,7,8]'))"
const commands = [
  `UPDATE users SET visits = visits + 1 WHERE name IN ${everyone}`,
  "UPDATE users SET profile = json_set(profile, '$.name', name)",
  `INSERT OR IGNORE INTO users (name, visits) SELECT *, 0 FROM ${everyone}`,
  "UPDATE orders SET price = price * 2 WHERE user IN (1, 2, 3, 4, 5, 6, 7, 8)",
  "INSERT INTO orders (user, price) SELECT user, price FROM orders",
  "INSERT INTO tags SELECT name, 'new' FROM users",
  "UPDATE tags SET tag = tag || '!'",
  "DELETE FROM tags WHERE name > 'user4'; DELETE FROM users WHERE id > 4"
]
const contents = "SELECT * FROM users UNION ALL SELECT *, 0 FROM orders UNION ALL SELECT *, 0, 0 FROM tags"

const start = Effect.fnUntraced(function* (seed: string, role: string) {
  const config = { consistencyCheckIntervalMillis: 3_600_000 }
  const cluster = yield* TestCluster.make(App, {
    size: 3,
    seed,
    config,
    isDeterministic: false,
    trace: false
  })
  for (const id of cluster.nodeIds) yield* cluster.at(id).Ask({ text: "SELECT 1" })
  const leader = yield* cluster.awaitLeader()
  const damaged = cluster.nodeIds.find((id) => (id === leader) === (role === "leader"))!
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
    const page = Number(
      db.prepare("SELECT rootpage FROM sqlite_schema WHERE name = ?").get(tree)!["rootpage"]
    )
    const image = Buffer.from(db.serialize())
    change(image.subarray((page - 1) * 4096, page * 4096))
    const changed = new DatabaseSync(":memory:")
    changed.deserialize(image)
    database.use(changed)
    db.close()
  }
  const flipLastBitOf = (tree: string, text: string) =>
    damage(tree, (page) => void (page[page.lastIndexOf(text) + text.length - 1]! ^= 64))
  const awaitStop = cluster.until("the damaged node stops", () => stopReason(damaged) !== undefined)
  const expectHealthy = Effect.gen(function* () {
    yield* cluster.client.Run({ text: "INSERT INTO ballast VALUES (1)" })
    const [one, other] = yield* Effect.forEach(healthy, (id) => cluster.at(id).Ask({ text: contents }))
    expect(one).toBe(other)
    expect(healthy.map(stopReason)).toEqual([undefined, undefined])
  })
  return { cluster, damaged, healthy, stopReason, damage, flipLastBitOf, awaitStop, expectHealthy }
})

it.effect.each(["leader", "follower"])(
  "a %s with a damaged index is outvoted, and the log names the command",
  (role) =>
    withLog(
      Effect.fnUntraced(
        function* (lines) {
          const { awaitStop, cluster, damaged, expectHealthy, flipLastBitOf, stopReason } = yield* start(
            "index",
            role
          )
          flipLastBitOf("sqlite_autoindex_users_1", "user8")
          // The rows stay equal, so only the record of the difference can be in the digests.
          yield* cluster.client.Run({ text: "UPDATE users SET visits = visits WHERE name = 'user8'" })
          yield* awaitStop
          expect(stopReason(damaged)).toMatchObject({ _tag: "StateDiverged", database: { isOutvoted: true } })
          yield* expectHealthy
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

it.effect("without a majority nobody stops, until the third node returns and decides", () =>
  withLog(
    Effect.fnUntraced(function* () {
      const { awaitStop, cluster, damaged, expectHealthy, flipLastBitOf, healthy } = yield* start(
        "dispute",
        "leader"
      )
      yield* cluster.stop(healthy[0]!)
      flipLastBitOf("sqlite_autoindex_users_1", "user8")
      yield* cluster.client.Run({ text: commands[0]! })
      yield* cluster.advance("5 seconds")
      for (const id of [damaged, healthy[1]!])
        expect((yield* cluster.raftNode(id).status).health.state).toBe("Diverged")
      // Both healthy nodes are now in their start check, and the only checked node is the damaged one.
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
      const send = cluster
        .at(damaged)
        .Run({ text: commands[0]! }, { idempotencyKey: "3b241101-e2bb-4255-8caf-4136c566a962" })
      yield* send
      // The index has no entries any more.
      damage("raft_rows_keys_id", (page) => page.writeUInt16BE(0, 3))
      yield* send
      yield* cluster.at(damaged).Run({ text: commands[1]! })
      yield* awaitStop
      yield* expectHealthy
    })
  )
)

it.effect(
  "single flipped bits never stop a healthy node, and stop the damaged one wherever a replay differs",
  () =>
    Effect.gen(function* () {
      const outcomes = yield* Effect.forEach(
        Array.from({ length: scaled(200) }, (_, seed) => seed),
        (seed) => withLog(flipOneBit(seed)).pipe(Effect.scoped, Random.withSeed(seed))
      )
      expect(outcomes.filter((outcome) => outcome === "StateDiverged").length).toBeGreaterThan(
        outcomes.length / 5
      )
    })
)

/** Returns why the damaged node has stopped, if it has. */
const flipOneBit = (seed: number) =>
  Effect.fnUntraced(function* (lines: ReadonlyArray<string>) {
    const run = yield* start(`${seed}`, seed % 2 === 0 ? "leader" : "follower")
    const [place, bit] = [yield* Random.next, yield* Random.nextIntBetween(0, 7)]
    run.damage(trees[seed % trees.length]!, (page) => {
      // The header and the pointers to the cells, and the cells at the end. The bytes in between are unused.
      const used = Array.from(page.keys()).filter(
        (at) => at < 8 + 2 * page.readUInt16BE(3) || at >= page.readUInt16BE(5)
      )
      page[used[Math.floor(place * used.length)]!]! ^= 1 << bit
    })
    // A damaged leader may refuse a command.
    for (const text of yield* Random.shuffle(commands)) yield* Effect.result(run.cluster.client.Run({ text }))
    yield* run.cluster.advance("300 millis")
    if (lines.some((line) => line.includes("Both ran SQLite"))) yield* run.awaitStop
    yield* run.expectHealthy
    return run.stopReason(run.damaged)?._tag
  })
