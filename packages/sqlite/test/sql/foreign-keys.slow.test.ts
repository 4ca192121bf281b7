/**
 * Compares the library's check of foreign keys after a migration with SQLite's own check, on random schemas
 * and scripts.
 *
 * A migration runs with foreign keys switched off, so it can leave an _orphan_: a child row that refers to no
 * parent row. To save time, the library checks only the tables that the script may have affected (see
 * `ForeignKeys.ts`). This test looks for a script that gets past that choice. Its oracle is a plain SQLite
 * connection, which runs the same script and then checks all tables.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { DatabaseSync } from "node:sqlite"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { expand, type Grammar } from "../support/Grammar.ts"

/**
 * Each <name> becomes one of its alternatives, chosen at random. An alternative is repeated to make it more
 * likely. The test expands <schema> and <script>.
 *
 * The parent table `p` and the child table `c` have the same columns: `id`, `k`, the unique `u`, `n`, and
 * `g`, which is generated from `n`. Both begin with three rows, whose values are all 1, all 2 and all 3. So
 * whichever columns the foreign key connects, there is no orphan before the script.
 */
const grammar: Grammar = {
  // Names and values. Names vary in case and quoting, which must make no difference.
  parent: ["p", "P", '"P"'],
  child: ["c", "C"],
  table: ["<parent>", "<parent>", "<child>"],
  keyColumn: ["k", "K"],
  column: ["id", "ID", "<keyColumn>", "<keyColumn>", "u", "n", "rowid"],
  // No row has a 9 at first, so that value tends to make an orphan.
  value: ["1", "2", "3", "9", "9", "NULL"],
  row: ["(id, k, u, n) VALUES (<value>, <value>, <value>, <value>)"],

  // The schema.
  conflict: ["", "", "", "ON CONFLICT REPLACE"],
  columns: ["<keyColumn> INT, u INT UNIQUE <conflict>, n INT, G INT AS (n) <storage>"],
  storage: ["VIRTUAL", "STORED"],
  idColumn: ["Id INTEGER PRIMARY KEY <conflict>", "id INTEGER PRIMARY KEY", "id INT PRIMARY KEY"],
  withoutRowid: ["", "", "WITHOUT ROWID"],
  childColumn: ["<keyColumn>", "<keyColumn>", "id", "g"],
  target: ["<parent>", "<parent> (ID)", "<parent> (<keyColumn>)", "<parent> (<keyColumn>)", "<parent> (g)"],
  foreignKey: [
    ...Array<string>(6).fill("FOREIGN KEY (<childColumn>) REFERENCES <target>"),
    "FOREIGN KEY (k, n) REFERENCES <parent> (K, N)",
    "FOREIGN KEY (<childColumn>) REFERENCES <child>",
    // This parent is an internal table of the full-text index `f`.
    "FOREIGN KEY (<childColumn>) REFERENCES F_content"
  ],
  indexes: [
    "CREATE UNIQUE INDEX i ON p (k); CREATE UNIQUE INDEX j ON p (g); CREATE UNIQUE INDEX l ON p (k, n)"
  ],
  initialRows: ["(id, k, u, n) VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3)"],
  schema: [
    `CREATE TABLE <parent> (<idColumn>, <columns>) <withoutRowid>; <indexes>; CREATE TABLE <child> (<idColumn>, <columns>, <foreignKey>) <withoutRowid>;
     CREATE TABLE log (n); CREATE VIEW v AS SELECT 1 AS n; CREATE VIRTUAL TABLE f USING fts5(n);
     INSERT INTO f VALUES (1), (2), (3); INSERT INTO p <initialRows>; INSERT INTO c <initialRows>; <triggers>`
  ],
  // With these triggers, a statement on `log` or `v` writes to `p` or `c` without naming them.
  triggers: ["", "<logTrigger>", "<viewTrigger>", "<logTrigger>; <viewTrigger>"],
  logTrigger: ["CREATE TRIGGER a AFTER INSERT ON LOG BEGIN <write>; END"],
  viewTrigger: ["CREATE TRIGGER b INSTEAD OF UPDATE ON V BEGIN <write>; END"],

  // Writes. REPLACE can delete rows, so it appears in several spellings, and also as the harmless function.
  orConflict: ["", "", "OR IGNORE", "OR REPLACE", "or /* ( */ replace"],
  write: [
    "INSERT <orConflict> INTO <table> <row>",
    "REPLACE INTO <table> <row>",
    "INSERT INTO <table> (id, k, u, n) VALUES (9, 9, <value>, 9)",
    "INSERT INTO <table> <row> ON CONFLICT DO UPDATE SET <column> = <value>",
    "UPDATE <orConflict> <table> SET <column> = <value> WHERE id = 1",
    "UPDATE <table> SET <column> = replace(9, 8, 7) WHERE id = 2",
    "DELETE FROM <table> WHERE id = <value>"
  ],

  // The script, which has one to three steps.
  newColumn: ["", "DEFAULT <value>", "AS (id + 1)"],
  step: [
    ...Array<string>(8).fill("<write>"),
    // Indirect writes, through a trigger or the full-text index.
    "INSERT <orConflict> INTO log VALUES (1)",
    "INSERT INTO log VALUES (1); DROP TRIGGER a",
    "UPDATE v SET n = 2",
    "DELETE FROM log; <logTrigger>; INSERT INTO log VALUES (1)",
    "DELETE FROM f WHERE rowid = <value>",
    // Changes to tables, indexes and columns.
    "DROP TABLE f",
    "DROP TABLE <table>",
    "DROP INDEX i",
    "DROP INDEX i; <write>; CREATE UNIQUE INDEX i ON p (k)",
    "DROP INDEX i; DROP INDEX l; ALTER TABLE <parent> DROP <keyColumn>; ALTER TABLE p ADD k INT; DROP INDEX j; <indexes>",
    "ALTER TABLE <table> ADD x INT REFERENCES <target> <newColumn>",
    "ALTER TABLE log ADD x INT REFERENCES <target>; INSERT INTO log VALUES (1, <value>)",
    "ALTER TABLE <table> RENAME <keyColumn> TO y",
    "ALTER TABLE p RENAME k TO y; ALTER TABLE p RENAME u TO k; UPDATE p SET y = <value> WHERE id = 1",
    "ALTER TABLE <table> RENAME TO renamed",
    "ALTER TABLE <table> RENAME TO renamed; UPDATE renamed SET <column> = <value> WHERE id = 1",
    "ALTER TABLE p RENAME TO x; ALTER TABLE c RENAME TO p; ALTER TABLE x RENAME TO c",
    // Rebuilding a table under its old name.
    "CREATE TABLE x (<idColumn>, <columns>); <copyFrom> p <where>; DROP TABLE <parent>; ALTER TABLE x RENAME TO <parent>; <indexes>",
    "CREATE TABLE x (<idColumn>, <columns>, <foreignKey>); <copyFrom> c; DROP TABLE <child>; ALTER TABLE x RENAME TO <child>",
    "ALTER TABLE p RENAME TO old; CREATE TABLE p AS SELECT * FROM old; DROP TABLE old"
  ],
  copyFrom: ["INSERT INTO x (id, k, u, n) SELECT id, k, u, n FROM"],
  where: ["", "WHERE id > 1"],
  script: ["<step>", "<step>", "<step>; <step>", "<step>; <step>; <step>"]
}

/** "mismatch" is SQLite's word for a foreign key whose parent columns are missing or have no unique index. */
type Verdict = "accepted" | "orphan" | "mismatch"

/** Creating a schema takes longer than a migration, so this many scripts each get a copy of one database. */
const scriptsPerSchema = 10

/** The bytes of a database with this schema. */
const makeImage = (schema: string): Uint8Array => {
  const database = inMemory([schema])
  database.commit()
  using db = database.db
  return db.serialize()
}

/** The oracle. Returns `undefined` if the script itself fails, as many random ones do. */
const checkAllTables = (image: Uint8Array, script: string): Verdict | undefined => {
  using db = new DatabaseSync(":memory:", { enableForeignKeyConstraints: false })
  db.deserialize(image)
  const executed = Result.try(() => db.exec(script))
  if (Result.isFailure(executed)) return undefined
  const firstOrphan = Result.try(() => db.prepare("PRAGMA foreign_key_check").get())
  if (Result.isFailure(firstOrphan)) return "mismatch"
  return firstOrphan.success === undefined ? "accepted" : "orphan"
}

it.effect("a random migration is refused exactly if SQLite's check of all foreign keys fails after it", () =>
  Effect.gen(function* () {
    const random = yield* Random.Random
    const generate = (text: string) => expand(grammar, text, () => random.nextDoubleUnsafe())
    const verdictCounts = { accepted: 0, orphan: 0, mismatch: 0 }
    for (let run = 0; run < scaled(800, 100); run++) {
      const schema = generate("<schema>")
      const image = makeImage(schema)
      for (const script of Array.from({ length: scriptsPerSchema }, () => generate("<script>"))) {
        const expected = checkAllTables(image, script)
        if (expected === undefined) continue
        verdictCounts[expected] += 1

        // A script that only has CREATE and ALTER is usually exempt from the check, so that it can leave a
        // key's unique index to the next script. Any other statement ends the exemption.
        const checkedScript = expected === "mismatch" ? `${script}; SELECT 1` : script
        const database = inMemory([], image)
        const migrate = () => database.migrate([checkedScript])
        if (expected === "accepted") expect(migrate, `${schema}\n${script}`).not.toThrow()
        else expect(migrate, `${schema}\n${script}`).toThrow(/refers to no row|foreign key mismatch/)
        database.db.close()
      }
    }
    // The grammar must have produced each verdict.
    for (const count of Object.values(verdictCounts)) expect(count).toBeGreaterThan(0)
  }).pipe(Random.withSeed("foreign keys"))
)
