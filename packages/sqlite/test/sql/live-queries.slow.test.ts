/**
 * Subscribers of `changes` miss nothing, although a query runs again only after something that it has read
 * was written.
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

/** Each $ becomes a small random number. */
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

/** Statements that run in turn, until one has a row. */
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

let runs = 0

const define = (...later: ReadonlyArray<string>) =>
  SqlMachine.Service<"League">()("League", {
    migrations: [schema, ...later],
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
          runs += 1
          for (const text of texts) {
            const rows = sql.execute(text)
            if (rows.length > 0) return JSON.stringify(rows)
          }
          return ""
        }
      }
    }
  })

const League = define()
const Migrated = define(`
    INSERT INTO teams VALUES (7);
    DROP VIEW starred;
    CREATE VIEW starred AS SELECT name FROM audit;
    CREATE TRIGGER star INSTEAD OF INSERT ON starred BEGIN REPLACE INTO stars VALUES (new.name + 1); END`)

/** A machine in memory in the same log. */
class Counter extends StateMachine.Service<Counter>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: (total + by) % 3 }) } },
  queries: { Read: { success: Schema.String, read: (total) => String(total) } }
}) {}

const below = (count: number) => Random.nextIntBetween(0, count, { halfOpen: true })
const oneOf = <A>(items: ReadonlyArray<A>) => Effect.map(below(items.length), (at) => items[at]!)

const seeds = Array.from({ length: scaled(8, 2) }, (_, seed) => String(seed))

it.effect.each(seeds)(
  "after random writes, an installed snapshot and a migration, each subscriber has the answer of a fresh query (seed %s)",
  (seed) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make([Migrated, Counter], {
        seed,
        startWith: [League, Counter],
        config: { snapshotEveryEntries: 8, snapshotTrailingEntries: 0 }
      })
      // This node keeps its release and its subscribers.
      const nodeId = "n1"
      yield* cluster.at(Migrated, nodeId).Read({ texts: [] })
      const [league, counter] = [cluster.at(Migrated, nodeId), cluster.at(Counter, nodeId)]

      const join = Effect.fnUntraced(function* (texts: ReadonlyArray<string> | undefined) {
        const [isRemote, isSlow] = [yield* Random.nextBoolean, (yield* below(4)) === 0]
        const answers =
          texts === undefined
            ? (isRemote ? cluster.remote(Counter, nodeId) : counter).Read.changes()
            : (isRemote ? cluster.remote(Migrated, nodeId) : league).Read.changes({ texts })
        const seen: Array<string> = []
        const fiber = yield* answers.pipe(
          Stream.tap((answer) => Effect.sync(() => seen.push(answer))),
          Stream.runForEach(() => (isSlow ? Effect.sleep(15) : Effect.void)),
          Effect.forkChild
        )
        return { texts, seen, fiber }
      })
      const subjects = [...reads, undefined]
      const subscribers = yield* Effect.forEach([...subjects, ...subjects], join)

      const compare = Effect.gen(function* () {
        yield* cluster.advance(40)
        for (const { fiber, seen, texts } of subscribers) {
          const options = { consistency: "stale" } as const
          const fresh = texts === undefined ? counter.Read({}, options) : league.Read({ texts }, options)
          expect(fiber.pollUnsafe()).toBeUndefined()
          expect(seen.at(-1), String(texts)).toBe(yield* fresh)
          expect(seen.filter((answer, at) => answer === seen[at - 1])).toEqual([])
        }
      })
      const write = Effect.fnUntraced(function* (at: string) {
        let text = yield* oneOf(writes)
        while (text.includes("$")) text = text.replace("$", String(yield* below(4)))
        yield* cluster
          .at(Migrated, at)
          .Write({ text, fails: (yield* below(8)) === 0 })
          .pipe(
            Effect.catchIf(
              (error) => error === "undone" || error instanceof SqlMachine.ConstraintViolated,
              () => Effect.void
            )
          )
        yield* cluster.at(Counter, at).Add({ by: yield* below(3) })
      })
      const randomSteps = Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        for (let step = 0; step < 25; step++) {
          const at = yield* below(subscribers.length)
          yield* Fiber.interrupt(subscribers[at]!.fiber)
          subscribers[at] = yield* join(yield* oneOf(subjects))
          yield* Effect.replicateEffect(write(leader), 1 + (yield* below(2)))
          yield* compare
        }
      })

      yield* randomSteps
      if ((yield* cluster.awaitLeader()) === nodeId)
        yield* cluster.drive(cluster.node(nodeId).transferLeadership())
      const leader = yield* cluster.awaitLeader({ among: ["n2", "n3"] })
      yield* cluster.isolate(nodeId)
      yield* Effect.replicateEffect(write(leader), 12)
      const traced = cluster.trace().length
      yield* cluster.heal
      yield* cluster.advance(500)
      expect(cluster.trace().slice(traced).join("\n")).toMatch(/n1.*restored/i)
      yield* compare

      for (const other of ["n2", "n3"]) yield* cluster.deploy(other, [Migrated, Counter])
      yield* cluster.advance("3 seconds")
      expect(cluster.stateOf(Migrated, nodeId).all`SELECT 1 FROM teams WHERE id = 7`).toHaveLength(1)
      yield* compare
      yield* randomSteps
    }).pipe(Random.withSeed(seed), Effect.provideService(References.MinimumLogLevel, "Error"))
)

it.effect(
  "a query runs once for all callers, only after its table was written, and a banned caller leaves",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(League, { size: 1 })
      const write = (text: string) =>
        Effect.andThen(cluster.client(League).Write({ text, fails: false }), cluster.advance(10))
      yield* write("DELETE FROM stars")
      runs = 0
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
      yield* write("INSERT INTO teams VALUES (5)")
      yield* write("SELECT * FROM stars")
      yield* write("INSERT INTO banned VALUES ('bob')")
      expect(runs).toBe(1)
      expect(yield* cluster.drive(Fiber.join(bob!))).toMatchObject({
        reason: { _tag: "Denied", cause: { _tag: "AccessDenied" } }
      })
      yield* write("INSERT INTO stars VALUES (1)")
      expect(runs).toBe(2)
      expect((yield* Metric.snapshot).filter(({ id }) => id === "raft_live_query_runs_total")).toMatchObject([
        { attributes: { machine: "League", query: "Read" }, state: { count: 2 } }
      ])
      expect(ann!.pollUnsafe()).toBeUndefined()
    })
)

it("every table counts as written when a node with files continues with an installed database", () => {
  const database = inMemory([schema])
  const isWritten = watch(database, () => database.all`SELECT * FROM teams`)
  expect(isWritten()).toBe(false)
  const installed = inMemory([schema])
  installed.commit()
  database.use(installed.db)
  expect(isWritten()).toBe(true)
})
