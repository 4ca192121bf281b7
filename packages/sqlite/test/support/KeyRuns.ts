/**
 * A random test of how live queries are invalidated.
 *
 * A live query runs again only if a write touches what it has read. For a search by an index, that is decided
 * by _keys_: the normalized values that the query has searched for and that the write has changed (see
 * `src/internal/live/Keys.ts`). If a match is missed, a subscriber keeps a stale answer.
 *
 * Each seed generates a schema, queries and writes, and runs them on two databases in memory, without nodes.
 * The "leader" evaluates the writes and has no subscribers. The "follower" has all the live queries. Two
 * things are checked:
 *
 * - After each write, every query that was not invalidated still gives the same answer.
 * - At the end both databases have the same digest, so tracking the queries has not changed the state.
 */
import { CommandDefect } from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import assert from "node:assert/strict"
import { inspect, isDeepStrictEqual } from "node:util"
import { type Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import { defaultMaxRows } from "../../src/internal/sql/RowBudget.ts"
import { ConstraintViolated } from "../../src/SqlMachine.ts"
import { evaluate, replay, watch } from "./Commands.ts"
import * as Grammar from "./Grammar.ts"

/**
 * The values for the parameters of statements. A seed uses small integers and one of these families. Within a
 * family, values that differ in JavaScript can be equal in SQLite, under some affinity or collation.
 */
const families: ReadonlyArray<ReadonlyArray<unknown>> = [
  // The collations NOCASE and RTRIM ignore case and trailing spaces.
  ["a", "A", "a ", "b", null],
  // A numeric affinity turns these texts into the small integers.
  ["1", "1.0", " 2", "02", "3e0", null],
  // Floating-point numbers, and texts that resemble them.
  [1.5, "1.50", 0.1 + 0.2, "0.3", 1e20, "1.0e+20", Infinity, "Inf"],
  // Integers that a floating-point number can't tell apart.
  [2n ** 60n, 2n ** 60n + 1n, 2 ** 60, String(2n ** 60n + 1n)],
  // Blobs (49 is the character "1"), texts with a NUL, and a lone surrogate, which is stored as U+FFFD.
  [Uint8Array.of(49), new Uint8Array(), "", "a\0b", "A\0c", "\ud800", "\ufffd"],
  // Texts that are longer than the 1,024 characters on which a key depends.
  ["x".repeat(2000), "X".repeat(2000), "x".padEnd(2000), "x"]
]

/**
 * Each `<name>` becomes one of its alternatives, and each `?` gets a value. An alternative that is listed
 * several times is drawn more often.
 *
 * The schema has the tables `p` (parent) and `q`, which may have a foreign key to `p`, and a view `v` of one
 * of them. Both tables have the columns `id`, `a` and `b`, which statements search and set, `n`, which mostly
 * gets a random number so that a write changes the row, and the generated column `g`.
 */
const grammar: Grammar.Grammar = {
  // The names: `t` is a table, `from` may also be the view, `c` is a column that can be set, and `k` may also
  // be the generated one.
  t: ["p", "q"],
  from: ["p", "q", "p", "q", "v"],
  c: ["id", "a", "b"],
  k: ["<c>", "<c>", "<c>", "g"],

  // The schema. `makeGenerator` replaces the `@` in a table with its foreign key, if it has one.
  type: ["", "INT", "TEXT", "REAL", "NUMERIC"],
  collate: ["", "", "", "COLLATE NOCASE", "COLLATE RTRIM"],
  order: ["", "DESC"],
  unique: ["", "", "", "", "UNIQUE", "UNIQUE ON CONFLICT REPLACE"],
  storage: ["VIRTUAL", "STORED"],
  columns: ["a <type> <collate> <unique>, b <type> <collate>, n, g <type> AS (ifnull(b, a)) <storage>"],
  table: [
    "(id INTEGER PRIMARY KEY, <columns> @)",
    "(id <type> <collate> PRIMARY KEY, <columns> @)",
    "(id <type> <collate> PRIMARY KEY, <columns> @) WITHOUT ROWID",
    "(id <type> UNIQUE, <columns>, PRIMARY KEY (b <order>, id) @) WITHOUT ROWID"
  ],
  action: ["CASCADE", "SET NULL"],
  reference: ["", ", FOREIGN KEY (a) REFERENCES p (id) ON DELETE <action> ON UPDATE <action>"],
  index: [
    "(<k> <collate> <order>)",
    "(<k>, <c> <order>)",
    "(a, b)",
    "(<k>) WHERE b NOT NULL",
    "(lower(a), b)"
  ],

  // Triggers.
  time: ["BEFORE", "AFTER"],
  event: ["INSERT", "UPDATE", "DELETE"],
  body: [
    "SELECT RAISE(IGNORE) WHERE random() % 2",
    "SELECT RAISE(FAIL, 'no') WHERE random() % 2",
    "UPDATE <t> SET <c> = 2 WHERE <c> = 1",
    "REPLACE INTO <t> VALUES (1, 2, 3, random())"
  ],

  // Queries. `equal`, `other` and `where` are conditions on the alias `x`, and `on` is one on the alias `y`.
  value: ["?", "?", "?", "?", "?", "?", "2", "'a'", "<computed>"],
  computed: [
    "? + 1",
    "coalesce(?, ?)",
    "iif(? > 1, ?, ?)",
    "CAST(? AS INT)",
    "(SELECT ? FROM <t> WHERE <c> = ?)"
  ],
  compare: ["<", "<=", ">", ">="],
  equal: ["x.<k> = <value> <collate>", "x.<c> = ?", "x.<k> IS <value>", "x.<k> IN (<value>, ?, ?)"],
  other: [
    "x.<k> <compare> ?",
    "x.<k> BETWEEN ? AND ?",
    "x.<k> IS NULL",
    "(x.a, x.b) <compare> (?, ?)",
    "(x.a, x.b) IN (VALUES (?, ?), (?, ?))",
    "lower(x.a) = ?",
    "x.<c> IN (SELECT <c> FROM <t> WHERE <c> = ?)",
    "(x.<c>, x.<c>) IN (SELECT b, id FROM <t>)",
    "? NOT IN (SELECT <c> FROM <t>)",
    "EXISTS (SELECT 1 FROM <t> y WHERE <on>)"
  ],
  where: [
    "<equal>",
    "<equal>",
    "<other>",
    "<equal> AND <other>",
    "<equal> AND <equal>",
    "<equal> OR <equal>"
  ],
  on: ["y.<c> = x.<c>", "y.<c> IS x.<c>", "y.<c> = +x.<c>", "y.<c> = ?"],
  join: ["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "CROSS JOIN", "RIGHT JOIN", "FULL JOIN"],
  compound: ["UNION", "UNION ALL", "EXCEPT", "INTERSECT"],
  subquery: [
    "SELECT * FROM <t> x WHERE <equal> ORDER BY <c> <order> LIMIT 2",
    "SELECT id, a, b FROM <t> x WHERE <equal> <compound> SELECT ?, ?, ?",
    "SELECT ? AS id, ? AS a, ? AS b <compound> SELECT id, a, b FROM <t> x WHERE <equal>",
    "SELECT min(id) AS id, a, b FROM <t> x WHERE <equal>",
    "SELECT ? AS id, x.a, 2 AS b FROM <t> x WHERE <equal>"
  ],
  unusual: [
    "SELECT * FROM (<subquery>) x <join> <t> y ON <on>",
    "SELECT * FROM <t> z LEFT JOIN (<subquery>) x ON x.<c> = z.<c> <join> <t> y ON <on> WHERE z.<c> = ?",
    "SELECT min(<c>), (SELECT sum(n % 99) FROM <t> y WHERE <on>) FROM <t> x WHERE <equal>",
    "SELECT lag(n) OVER (ORDER BY <c>), (SELECT n FROM <t> y WHERE <on>) FROM <t> x WHERE <equal>",
    "SELECT x.<c> IN (SELECT <c> FROM <t>), (?, x.<c>) IN (SELECT a, b FROM <t>) FROM <t> x WHERE <equal>",
    "SELECT * FROM <t> WHERE <c> IN (SELECT ? <compound> SELECT <value>)",
    "SELECT * FROM <t> WHERE (<c>, <c>) IN (SELECT ?, ? <compound> SELECT ?, ?)",
    "SELECT * FROM <t> WHERE (a, b) BETWEEN (?, ?) AND (?, ?) ORDER BY a <order>",
    "SELECT * FROM <t> x, <t> y WHERE <equal> AND (<on> OR y.<c> IN (x.<c>, ?))",
    "WITH RECURSIVE x (id, a, b) AS (SELECT ?, ?, ? UNION SELECT y.id, y.a, y.b FROM x, <t> y ON <on>) SELECT * FROM x"
  ],
  query: [
    "<unusual>",
    "<unusual>",
    "SELECT * FROM <from> x WHERE <where>",
    "SELECT * FROM <from> x WHERE <where> ORDER BY <c> <order> LIMIT 2",
    "SELECT DISTINCT <c> FROM <t> x WHERE <where> ORDER BY 1 NULLS LAST",
    "SELECT max(<c>) FROM <t> x WHERE <where>",
    "SELECT <c>, count(*), row_number() OVER () FROM <t> x WHERE <where> GROUP BY 1",
    "SELECT * FROM <from> x <join> <t> y ON <on> WHERE <where>",
    "SELECT * FROM <t> z <join> <t> x ON <equal> <join> <t> y ON <on> WHERE z.<c> = ?",
    "SELECT (SELECT max(n) FROM <t> y WHERE <on>) FROM <t> x WHERE <where>",
    "SELECT n FROM <t> x WHERE <where> UNION SELECT n FROM <t> x WHERE <where> ORDER BY 1",
    "WITH x AS MATERIALIZED (SELECT * FROM <t> x WHERE <where>) SELECT * FROM x <join> <t> y ON <on>"
  ],

  // Writes and migrations.
  conflict: ["", "OR IGNORE", "OR IGNORE", "OR REPLACE", "OR FAIL"],
  write: [
    "INSERT <conflict> INTO <t> VALUES (?, ?, ?, random())",
    "INSERT <conflict> INTO <t> VALUES (?, ?, ?, random()), (?, ?, ?, random())",
    "INSERT INTO <t> VALUES (?, ?, ?, 0) ON CONFLICT DO UPDATE SET <c> = excluded.<c>",
    "UPDATE <conflict> <t> SET <c> = ? WHERE <c> = ?",
    "UPDATE <t> SET n = random() WHERE <c> <compare> ?",
    "<rare>"
  ],
  rare: [
    "DELETE FROM <t> WHERE <c> = ?",
    "DELETE FROM <t> WHERE id = ?",
    "DELETE FROM <t>",
    "INSERT INTO v (id) VALUES (?)"
  ],
  migration: [
    "DROP INDEX i0; CREATE INDEX i0 ON <t> <index>",
    "CREATE TABLE o (id); ALTER TABLE <t> RENAME g TO G"
  ]
}

interface Statement {
  readonly text: string
  readonly values: ReadonlyArray<unknown>
}

/** Draws the schema of a seed, and returns it with the functions that draw further SQL. */
const makeGenerator = (seed: number) => {
  const random = Effect.runSync(Random.withSeed(Effect.service(Random.Random), seed))
  const draw = () => random.nextDoubleUnsafe()
  const oneOf = <A>(items: ReadonlyArray<A>): A => items[Math.floor(draw() * items.length)]!
  const expand = (text: string): string => Grammar.expand(grammar, text, draw)

  const smallIntegers = [1, 2, 3, 4]
  const family = families[seed % families.length]!
  const drawValue = () => oneOf(oneOf([smallIntegers, family]))
  const makeStatement = (pattern: string): Statement => {
    const text = expand(pattern)
    return { text, values: Array.from(text.matchAll(/\?/g), drawValue) }
  }

  const schema = expand(`
    CREATE TABLE p ${expand("<table>").replace("@", "")};
    CREATE TABLE q ${expand("<table>").replace("@", "<reference>")};
    ${["p", "p", "q", "q"].map((table, at) => `CREATE INDEX i${at} ON ${table} <index>;`).join("\n")}
    CREATE VIEW v AS SELECT * FROM <t>;
    CREATE TRIGGER through INSTEAD OF INSERT ON v BEGIN INSERT <conflict> INTO <t> VALUES (new.id, 1, 2, 0); END;
    CREATE TRIGGER first <time> <event> ON <t> BEGIN <body>; END;
    CREATE TRIGGER second <time> <event> ON <t> BEGIN <body>; END`)
  return { schema, expand, makeStatement }
}

const ask = (database: Database, { text, values }: Statement) =>
  database.query((sql) => sql.executeArrays(text, values).rows, defaultMaxRows)

/** Runs a query as a live query. `isOutdated` tells whether a write has invalidated its `answer` since. */
const subscribe = (database: Database, query: Statement) => {
  let answer: unknown
  const isOutdated = watch(database, () => {
    answer = ask(database, query)
  })
  return { query, answer, isOutdated }
}

/** Evaluates a statement as the command at a log index. Returns the writes to replay, if there are any. */
const evaluateWrite = (leader: Database, index: number, { text, values }: Statement) => {
  try {
    return evaluate(leader, { index }, (sql) => {
      try {
        sql.execute(text, values)
      } catch (cause) {
        // The command goes on after a violated constraint, so that it keeps what OR FAIL has written.
        if (!(cause instanceof ConstraintViolated)) throw cause
      }
      return {}
    }).writes
  } catch (cause) {
    // A random value may not fit an INTEGER PRIMARY KEY. That fails the command, which then writes nothing.
    if (cause instanceof CommandDefect && inspect(cause).includes("datatype mismatch")) return undefined
    throw cause
  }
}

const queriesPerSeed = 30
const writesPerSeed = 60

const violatesForeignKey = (database: Database): boolean =>
  database.db.prepare("PRAGMA foreign_key_check").get() !== undefined

/** Counts that show whether a run has tested anything. */
type Reached = {
  /** How often an invalidated query has had a new answer. */
  changed: number
  /**
   * How often a query that names the table `p` was rightly not invalidated, although a write has changed that
   * table. This would be 0 if each write simply invalidated all queries of its table.
   */
  spared: number
}

/** Throws at the first stale answer, or if the digests differ. */
export const run = (seed: number) => {
  const reached: Reached = { changed: 0, spared: 0 }
  const { expand, makeStatement, schema } = makeGenerator(seed)
  const leader = inMemory([schema])
  const follower = inMemory([schema])
  const databases = [leader, follower]
  const readTableP = () => leader.executeArrays("SELECT * FROM p").rows
  const subscribers = Array.from({ length: queriesPerSeed }, () =>
    subscribe(follower, makeStatement("<query>"))
  )

  for (let index = 0; index < writesPerSeed; index++) {
    // Apply a random write to both databases.
    const rowsBefore = readTableP()
    const write = makeStatement("<write>")
    const writes = evaluateWrite(leader, index, write)
    if (writes !== undefined) for (const database of databases) replay(database, writes)
    const hasChangedP = !isDeepStrictEqual(rowsBefore, readTableP())

    // Halfway through, migrate the schema, unless that would fail. With mixed affinities, SQLite can accept a
    // row that its own check of foreign keys refuses, and a migration runs that check.
    if (index === writesPerSeed / 2 && !violatesForeignKey(leader)) {
      const script = expand("<migration>")
      for (const database of databases) database.migrate([script])
    }

    // Run the invalidated queries again, and check that the answers of all others are still right.
    for (const [at, { answer, isOutdated, query }] of subscribers.entries()) {
      if (isOutdated()) {
        subscribers[at] = subscribe(follower, query)
        if (!isDeepStrictEqual(answer, subscribers[at].answer)) reached.changed += 1
        continue
      }
      if (!isDeepStrictEqual(answer, ask(follower, query)))
        assert.fail(`a stale answer: ${inspect({ seed, index, schema, query, write, answer })}`)
      const namesP = /\bp\b/.test(query.text)
      if (hasChangedP && namesP) reached.spared += 1
    }
  }

  assert.strictEqual(Digest.compute(follower.db), Digest.compute(leader.db), `the digest of seed ${seed}`)
  for (const database of databases) database.db.close()
  return { failure: undefined, reached }
}
