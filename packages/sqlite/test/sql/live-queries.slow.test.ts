/**
 * Tests the live queries of a SQL machine. A subscriber of `changes` gets a new answer whenever a write has
 * changed it. To save work, a node runs a query again only after a write to something that the query has
 * read. If it overlooks such a write, the subscriber keeps a stale answer.
 *
 * The main test looks for that with random writes. Its oracle is the same query, asked afresh on the same
 * node. The nodes are real, and run on virtual time.
 */
import * as Caller from "@effect-raft/core/Caller"
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { watch } from "../support/Commands.ts"

/**
 * It has many ways for a statement to read or write a table that it does not name: cascades, triggers that
 * fire other triggers, a view, AUTOINCREMENT, and virtual tables, one of which reads its text from `stars`.
 */
const schema = `
  CREATE TABLE teams (id INTEGER PRIMARY KEY);
  CREATE TABLE Players (name INT PRIMARY KEY, id REFERENCES teams ON DELETE CASCADE ON UPDATE SET NULL) WITHOUT ROWID;
  CREATE INDEX by_team ON players (id);
  CREATE TABLE audit (n INTEGER PRIMARY KEY AUTOINCREMENT, name);
  CREATE TABLE stars (id INTEGER PRIMARY KEY);
  CREATE TABLE banned (name);
  CREATE VIRTUAL TABLE notes USING fts5 (text);
  CREATE VIRTUAL TABLE star_names USING fts5 (id, content = stars, content_rowid = id);
  CREATE VIRTUAL TABLE spans USING rtree (id, low, high);
  CREATE VIEW starred AS SELECT name FROM players JOIN stars USING (id);
  CREATE TRIGGER star INSTEAD OF INSERT ON starred BEGIN REPLACE INTO stars VALUES (new.name); END;
  CREATE TRIGGER leave AFTER DELETE ON players BEGIN INSERT INTO audit (name) VALUES (old.name); END;
  CREATE TRIGGER note AFTER INSERT ON audit BEGIN INSERT INTO notes VALUES ('left ' || new.name); END;
  INSERT INTO teams VALUES (0), (1), (2)`

/** Each $ becomes a random number from 0 to 3. The leading semicolon here and in `reads` is deliberate. */
const writes = [
  "INSERT INTO teams VALUES ($)",
  "REPLACE INTO teams VALUES ($)",
  "UPDATE teams SET id = $ WHERE id = $",
  "DELETE FROM teams WHERE id = $",
  "INSERT INTO players VALUES ($, $) ON CONFLICT DO UPDATE SET id = excluded.id",
  "INSERT OR IGNORE INTO players SELECT id + $, id FROM teams",
  "INSERT INTO starred VALUES ($)",
  "; DELETE FROM stars",
  "REPLACE INTO spans VALUES ($, 0, $)",
  "INSERT INTO notes VALUES ('word $')",
  "DELETE FROM notes WHERE notes MATCH '$'"
]

/**
 * The payloads of the query `Read`, which runs the statements of a list until one returns a row. So with the
 * last list, the tables that the query reads depend on the state.
 */
const reads = [
  ["SELECT * FROM teams"],
  ["SELECT count(*) FROM players"],
  ["SELECT name FROM players WHERE id = 1"],
  ["SELECT * FROM starred ORDER BY name"],
  ["SELECT max(n) FROM audit"],
  ["SELECT seq FROM sqlite_sequence"],
  ["SELECT rowid FROM notes WHERE notes MATCH 'left OR word'"],
  ["SELECT count(*) FROM notes_content"],
  ["SELECT id FROM star_names"],
  ["SELECT id FROM spans WHERE high > 1"],
  ["WITH up(n) AS (SELECT 0 UNION SELECT id FROM up, teams WHERE id = n + 1) SELECT n FROM up"],
  ["; SELECT id FROM teams WHERE id IN stars"],
  ["SELECT * FROM stars", "SELECT * FROM players"]
]

/** How often the query `Read` of the SQL machine has run. A test resets it before it counts. */
let queryRuns = 0

/**
 * A SQL machine that runs whatever statements it is given. With `fails`, the command `Write` returns an error
 * after its statement, which is then undone.
 */
const defineLeague = (...laterMigrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"League">()("League", {
    migrations: [schema, ...laterMigrations],
    allow: {
      operate: (sql, { id }) =>
        sql.get`SELECT 1 FROM banned WHERE name = ${id}` === undefined ||
        new AccessDenied({ kind: "PermissionDenied", detail: "banned" })
    },
    commands: {
      Write: {
        payload: { text: Schema.String, fails: Schema.Boolean },
        error: Schema.String,
        apply: (sql, { fails, text }) => {
          sql.execute(text)
          return fails ? { error: "undone" } : undefined
        }
      }
    },
    queries: {
      Read: {
        payload: { texts: Schema.Array(Schema.String) },
        success: Schema.String,
        read: (sql, { texts }) => {
          queryRuns += 1
          for (const text of texts) {
            const rows = sql.execute(text)
            if (rows.length > 0) return JSON.stringify(rows)
          }
          return ""
        }
      }
    }
  })

const League = defineLeague()
/** The next release. Its migration adds a row, and changes what the view `starred` reads and writes. */
const Migrated = defineLeague(`
    INSERT INTO teams VALUES (7);
    DROP VIEW starred;
    CREATE VIEW starred AS SELECT name FROM audit;
    CREATE TRIGGER star INSTEAD OF INSERT ON starred BEGIN REPLACE INTO stars VALUES (new.name + 1); END`)

/**
 * An in-memory state machine in the same log. It counts modulo 3, so many commands leave its answer as it is.
 */
class Counter extends StateMachine.Service<Counter>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: (total + by) % 3 }) } },
  queries: { Read: { success: Schema.String, read: (total) => String(total) } }
}) {}

const randomBelow = (count: number) => Random.nextIntBetween(0, count, { halfOpen: true })
const oneOf = <A>(items: ReadonlyArray<A>) => Effect.map(randomBelow(items.length), (index) => items[index]!)

/** Picks one of `writes`, and fills in its numbers. */
const randomWrite = Effect.gen(function* () {
  let text = yield* oneOf(writes)
  while (text.includes("$")) text = text.replace("$", String(yield* randomBelow(4)))
  return text
})

const stepsPerPhase = 25
/** How long a slow subscriber takes for each answer. */
const slowSubscriberMillis = 15
/** Enough for a slow subscriber to take the answers to both writes of a step. */
const catchUpMillis = 40
const snapshotEveryEntries = 8
/** More than `snapshotEveryEntries`, so that the connected nodes compact their logs. */
const writesWhileCutOff = 12

const seeds = Array.from({ length: scaled(8, 2) }, (_, seed) => String(seed))

it.effect.each(seeds)(
  "after random writes, an installed snapshot and a migration, each subscriber has the answer of a fresh query (seed %s)",
  (seed) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make([Migrated, Counter], {
        seed,
        startWith: [League, Counter],
        config: { snapshotEveryEntries, snapshotTrailingEntries: 0 }
      })
      // All subscribers are at this node. It is never restarted, so it keeps the first release.
      const nodeId = "n1"
      // Wait until it answers queries.
      yield* cluster.at(Migrated, nodeId).Read({ texts: [] })
      const league = cluster.at(Migrated, nodeId)
      const counter = cluster.at(Counter, nodeId)

      /**
       * Subscribes to the league's query with these statements, or to the counter if there are none. Half of
       * the subscribers are remote clients, and a quarter are slow to take their answers.
       */
      const subscribe = Effect.fnUntraced(function* (texts: ReadonlyArray<string> | undefined) {
        const isRemote = yield* Random.nextBoolean
        const isSlow = (yield* randomBelow(4)) === 0
        const answers =
          texts === undefined
            ? (isRemote ? cluster.remote(Counter, nodeId) : counter).Read.changes()
            : (isRemote ? cluster.remote(Migrated, nodeId) : league).Read.changes({ texts })
        const seen: Array<string> = []
        const fiber = yield* answers.pipe(
          Stream.tap((answer) => Effect.sync(() => seen.push(answer))),
          Stream.runForEach(() => (isSlow ? Effect.sleep(slowSubscriberMillis) : Effect.void)),
          Effect.forkChild
        )
        return { texts, seen, fiber }
      })
      // Each query begins with two subscribers.
      const queries = [...reads, undefined]
      const subscribers = yield* Effect.forEach([...queries, ...queries], subscribe)

      /** Gives even the slow subscribers time to catch up, and then compares each with a fresh query. */
      const checkSubscribers = Effect.gen(function* () {
        yield* cluster.advance(catchUpMillis)
        for (const { fiber, seen, texts } of subscribers) {
          const options = { consistency: "stale" } as const
          const fresh = texts === undefined ? counter.Read({}, options) : league.Read({ texts }, options)
          expect(fiber.pollUnsafe(), "the subscription has ended").toBeUndefined()
          expect(seen.at(-1), String(texts)).toBe(yield* fresh)
          const repeatedAnswers = seen.filter((answer, index) => answer === seen[index - 1])
          expect(repeatedAnswers).toEqual([])
        }
      })

      /** Sends a random command to each state machine. One in eight SQL commands is undone on purpose. */
      const writeRandomly = Effect.fnUntraced(function* (leader: string) {
        const text = yield* randomWrite
        yield* cluster
          .at(Migrated, leader)
          .Write({ text, fails: (yield* randomBelow(8)) === 0 })
          .pipe(
            Effect.catchIf(
              (error) => error === "undone" || error instanceof SqlMachine.ConstraintViolated,
              () => Effect.void
            )
          )
        yield* cluster.at(Counter, leader).Add({ by: yield* randomBelow(3) })
      })

      /** Each step replaces one subscriber, writes once or twice, and checks all subscribers. */
      const randomSteps = Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        for (let step = 0; step < stepsPerPhase; step++) {
          const replaced = yield* randomBelow(subscribers.length)
          yield* Fiber.interrupt(subscribers[replaced]!.fiber)
          subscribers[replaced] = yield* subscribe(yield* oneOf(queries))
          yield* Effect.replicateEffect(writeRandomly(leader), 1 + (yield* randomBelow(2)))
          yield* checkSubscribers
        }
      })

      // Phase 1: the node applies the writes from the log.
      yield* randomSteps

      // Phase 2: the node is cut off while the others compact their logs, so it gets the writes in a
      // snapshot.
      if ((yield* cluster.awaitLeader()) === nodeId)
        yield* cluster.drive(cluster.node(nodeId).transferLeadership())
      const leader = yield* cluster.awaitLeader({ among: ["n2", "n3"] })
      yield* cluster.isolate(nodeId)
      yield* Effect.replicateEffect(writeRandomly(leader), writesWhileCutOff)
      const traceLengthBefore = cluster.trace().length
      yield* cluster.heal
      yield* cluster.advance(500)
      expect(cluster.trace().slice(traceLengthBefore).join("\n")).toMatch(/n1.*restored/i)
      yield* checkSubscribers

      // Phase 3: the other nodes get the next release, and this node applies its migration, which adds team
      // 7.
      for (const other of ["n2", "n3"]) yield* cluster.deploy(other, [Migrated, Counter])
      yield* cluster.advance("3 seconds")
      expect(cluster.stateOf(Migrated, nodeId).all`SELECT 1 FROM teams WHERE id = 7`).toHaveLength(1)
      yield* checkSubscribers

      // Phase 4: more writes, under the new schema.
      yield* randomSteps
    }).pipe(Random.withSeed(seed), Effect.provideService(References.MinimumLogLevel, "Error"))
)

it.effect(
  "a live query runs once for all callers, and again only after a write to its table, and a ban ends a caller's subscription",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(League, { size: 1 })
      const write = (text: string) =>
        Effect.andThen(cluster.client(League).Write({ text, fails: false }), cluster.advance(10))
      // This write changes nothing. Once it has returned, the node is ready.
      yield* write("DELETE FROM stars")
      queryRuns = 0

      // Two clients subscribe to the same query. Each fiber ends with the error of its subscription, if any.
      const [ann, bob] = yield* Effect.forEach(["ann", "bob"], (id) =>
        cluster
          .at(League, "n1")
          .Read.changes({ texts: ["SELECT * FROM stars"] })
          .pipe(
            Stream.runDrain,
            Effect.flip,
            Effect.provideService(Caller.Current, { kind: "client", id }),
            Effect.forkChild
          )
      )

      // None of these commands writes to `stars`. But the rule has read `banned`, so Bob is denied.
      yield* write("INSERT INTO teams VALUES (5)")
      yield* write("SELECT * FROM stars")
      yield* write("INSERT INTO banned VALUES ('bob')")
      expect(queryRuns).toBe(1)
      expect(yield* cluster.drive(Fiber.join(bob!))).toMatchObject({
        reason: { _tag: "Denied", cause: { _tag: "AccessDenied" } }
      })

      // A write to `stars` runs the query again. The metric agrees, and Ann is still subscribed.
      yield* write("INSERT INTO stars VALUES (1)")
      expect(queryRuns).toBe(2)
      expect((yield* Metric.snapshot).filter(({ id }) => id === "raft_live_query_runs_total")).toMatchObject([
        { attributes: { machine: "League", query: "Read" }, state: { count: 2 } }
      ])
      expect(ann!.pollUnsafe()).toBeUndefined()
    })
)

it("a live query is outdated when the database continues with the connection of an installed snapshot", () => {
  const database = inMemory([schema])
  // `watch` runs the function as a live query, and tells us whether that would have to run again.
  const isQueryOutdated = watch(database, () => database.all`SELECT * FROM teams`)
  expect(isQueryOutdated()).toBe(false)

  // A node whose database is a file calls `use` when it has installed a snapshot.
  const installed = inMemory([schema])
  installed.commit()
  database.use(installed.db)
  expect(isQueryOutdated()).toBe(true)
})
