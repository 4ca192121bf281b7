/** Random schemas, live queries and writes, on a leader without subscribers and a follower with them. */
import { CommandDefect } from "@effect-raft/core/StateMachine"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { inspect, isDeepStrictEqual } from "node:util"
import { type Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import { defaultMaxRows } from "../../src/internal/sql/RowBudget.ts"
import { ConstraintViolated } from "../../src/SqlMachine.ts"
import { evaluate, replay, watch } from "./Commands.ts"

/**
 * A run uses small integers and one of these families, whose members are equal under some affinity or
 * collation.
 */
const families: ReadonlyArray<ReadonlyArray<unknown>> = [
  ["a", "A", "a ", "b", null],
  ["1", "1.0", " 2", "02", "3e0", null],
  [1.5, "1.50", 0.1 + 0.2, "0.3", 1e20, "1.0e+20", Infinity, "Inf"],
  [2n ** 60n, 2n ** 60n + 1n, 2 ** 60, String(2n ** 60n + 1n)],
  [Uint8Array.of(49), new Uint8Array(), "", "a\0b", "A\0c", "\ud800", "\ufffd"],
  ["x".repeat(2000), "X".repeat(2000), "x".padEnd(2000), "x"]
]

/** Each <name> becomes one of its alternatives, and each ? gets a value. */
const grammar: Readonly<Record<string, ReadonlyArray<string>>> = {
  t: ["p", "q"],
  from: ["p", "q", "p", "q", "v"],
  c: ["id", "a", "b"],
  k: ["<c>", "<c>", "<c>", "g"],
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
  time: ["BEFORE", "AFTER"],
  event: ["INSERT", "UPDATE", "DELETE"],
  body: [
    "SELECT RAISE(IGNORE) WHERE random() % 2",
    "SELECT RAISE(FAIL, 'no') WHERE random() % 2",
    "UPDATE <t> SET <c> = 2 WHERE <c> = 1",
    "REPLACE INTO <t> VALUES (1, 2, 3, random())"
  ],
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

const makeGenerator = (seed: number) => {
  const random = Effect.runSync(Random.withSeed(Effect.service(Random.Random), seed))
  const oneOf = <A>(items: ReadonlyArray<A>): A =>
    items[Math.floor(random.nextDoubleUnsafe() * items.length)]!
  const expand = (text: string): string =>
    text.replaceAll(/<(\w+)>/g, (_, name: string) => expand(oneOf(grammar[name]!)))
  const pools = [[1, 2, 3, 4], families[seed % families.length]!]
  const makeStatement = (pattern: string) => {
    const text = expand(pattern)
    return { text, values: Array.from(text.matchAll(/\?/g), () => oneOf(oneOf(pools))) }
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

interface Statement {
  readonly text: string
  readonly values: ReadonlyArray<unknown>
}

const ask = (database: Database, { text, values }: Statement) =>
  database.query((sql) => sql.executeArrays(text, values).rows, defaultMaxRows)

const subscribe = (database: Database, query: Statement) => {
  let answer: unknown
  const isOutdated = watch(database, () => (answer = ask(database, query)))
  return { query, answer, isOutdated }
}

/** The command goes on after a violated constraint, so it keeps what OR FAIL has written. */
const evaluateWrite = (leader: Database, index: number, { text, values }: Statement) => {
  try {
    return evaluate(leader, { index }, (sql) => {
      try {
        sql.execute(text, values)
      } catch (cause) {
        if (!(cause instanceof ConstraintViolated)) throw cause
      }
      return {}
    }).writes
  } catch (cause) {
    if (cause instanceof CommandDefect && inspect(cause).includes("datatype mismatch")) return undefined
    throw cause
  }
}

const [queryCount, writeCount] = [30, 60]

/**
 * Counts the answers that have `changed`, and the runs that were `spared` although a write has changed the
 * query's table.
 */
export const runSeeds = (count: number) => {
  const totals = { changed: 0, spared: 0 }
  for (let seed = 0; seed < count; seed++) {
    const { expand, makeStatement, schema } = makeGenerator(seed)
    const nodes = [inMemory([schema]), inMemory([schema])] as const
    const [leader, follower] = nodes
    const readTable = (name: string) => leader.executeArrays(`SELECT * FROM ${name}`).rows
    const subscribers = Array.from({ length: queryCount }, () =>
      subscribe(follower, makeStatement("<query>"))
    )
    for (let index = 0; index < writeCount; index++) {
      const before = readTable("p")
      const write = makeStatement("<write>")
      const writes = evaluateWrite(leader, index, write)
      if (writes !== undefined) for (const node of nodes) replay(node, writes)
      const hasWrittenP = !isDeepStrictEqual(before, readTable("p"))
      // With mixed affinities, SQLite can accept a row that its own check of foreign keys, and so a
      // migration, refuses.
      if (index === writeCount / 2 && leader.db.prepare("PRAGMA foreign_key_check").get() === undefined) {
        const script = expand("<migration>")
        for (const node of nodes) node.migrate([script])
      }
      for (const [at, { answer, isOutdated, query }] of subscribers.entries()) {
        if (isOutdated()) {
          subscribers[at] = subscribe(follower, query)
          if (!isDeepStrictEqual(answer, subscribers[at].answer)) totals.changed += 1
        } else if (!isDeepStrictEqual(answer, ask(follower, query)))
          assert.fail(`a stale answer: ${inspect({ seed, index, schema, query, write, answer })}`)
        else if (hasWrittenP && /\bp\b/.test(query.text)) totals.spared += 1
      }
    }
    assert.strictEqual(Digest.compute(follower.db), Digest.compute(leader.db), `the digest of seed ${seed}`)
    for (const node of nodes) node.db.close()
  }
  return totals
}
