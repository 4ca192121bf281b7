/** Compares a migration's check of foreign keys with SQLite's check of all tables, on random scripts. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { DatabaseSync } from "node:sqlite"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { expand, type Grammar } from "../support/Grammar.ts"

/** Each <name> becomes one of its alternatives. The rows of `c` refer to those of `p`. */
const grammar: Grammar = {
  p: ["p", "P", '"P"'],
  c: ["c", "C"],
  t: ["<p>", "<p>", "<c>"],
  k: ["k", "K"],
  column: ["id", "ID", "<k>", "<k>", "u", "n", "rowid"],
  value: ["1", "2", "3", "9", "9", "NULL"],
  row: ["(id, k, u, n) VALUES (<value>, <value>, <value>, <value>)"],
  conflict: ["", "", "", "ON CONFLICT REPLACE"],
  columns: ["<k> INT, u INT UNIQUE <conflict>, n INT, G INT AS (n) <storage>"],
  storage: ["VIRTUAL", "STORED"],
  id: ["Id INTEGER PRIMARY KEY <conflict>", "id INTEGER PRIMARY KEY", "id INT PRIMARY KEY"],
  rowid: ["", "", "WITHOUT ROWID"],
  from: ["<k>", "<k>", "id", "g"],
  to: ["<p>", "<p> (ID)", "<p> (<k>)", "<p> (<k>)", "<p> (g)"],
  key: [
    ...Array<string>(6).fill("FOREIGN KEY (<from>) REFERENCES <to>"),
    "FOREIGN KEY (k, n) REFERENCES <p> (K, N)",
    "FOREIGN KEY (<from>) REFERENCES <c>",
    "FOREIGN KEY (<from>) REFERENCES F_content"
  ],
  indexes: [
    "CREATE UNIQUE INDEX i ON p (k); CREATE UNIQUE INDEX j ON p (g); CREATE UNIQUE INDEX l ON p (k, n)"
  ],
  rows: ["(id, k, u, n) VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3)"],
  schema: [
    `CREATE TABLE <p> (<id>, <columns>) <rowid>; <indexes>; CREATE TABLE <c> (<id>, <columns>, <key>) <rowid>;
     CREATE TABLE log (n); CREATE VIEW v AS SELECT 1 AS n; CREATE VIRTUAL TABLE f USING fts5(n);
     INSERT INTO f VALUES (1), (2), (3); INSERT INTO p <rows>; INSERT INTO c <rows>; <triggers>`
  ],
  triggers: ["", "<onLog>", "<onView>", "<onLog>; <onView>"],
  onLog: ["CREATE TRIGGER a AFTER INSERT ON LOG BEGIN <write>; END"],
  onView: ["CREATE TRIGGER b INSTEAD OF UPDATE ON V BEGIN <write>; END"],
  or: ["", "", "OR IGNORE", "OR REPLACE", "or /* ( */ replace"],
  write: [
    "INSERT <or> INTO <t> <row>",
    "REPLACE INTO <t> <row>",
    "INSERT INTO <t> (id, k, u, n) VALUES (9, 9, <value>, 9)",
    "INSERT INTO <t> <row> ON CONFLICT DO UPDATE SET <column> = <value>",
    "UPDATE <or> <t> SET <column> = <value> WHERE id = 1",
    "UPDATE <t> SET <column> = replace(9, 8, 7) WHERE id = 2",
    "DELETE FROM <t> WHERE id = <value>"
  ],
  newColumn: ["", "DEFAULT <value>", "AS (id + 1)"],
  step: [
    ...Array<string>(8).fill("<write>"),
    "INSERT <or> INTO log VALUES (1)",
    "INSERT INTO log VALUES (1); DROP TRIGGER a",
    "UPDATE v SET n = 2",
    "DELETE FROM log; <onLog>; INSERT INTO log VALUES (1)",
    "DELETE FROM f WHERE rowid = <value>",
    "DROP TABLE f",
    "DROP TABLE <t>",
    "DROP INDEX i",
    "DROP INDEX i; <write>; CREATE UNIQUE INDEX i ON p (k)",
    "DROP INDEX i; DROP INDEX l; ALTER TABLE <p> DROP <k>; ALTER TABLE p ADD k INT; DROP INDEX j; <indexes>",
    "ALTER TABLE <t> ADD x INT REFERENCES <to> <newColumn>",
    "ALTER TABLE log ADD x INT REFERENCES <to>; INSERT INTO log VALUES (1, <value>)",
    "ALTER TABLE <t> RENAME <k> TO y",
    "ALTER TABLE p RENAME k TO y; ALTER TABLE p RENAME u TO k; UPDATE p SET y = <value> WHERE id = 1",
    "ALTER TABLE <t> RENAME TO renamed",
    "ALTER TABLE <t> RENAME TO renamed; UPDATE renamed SET <column> = <value> WHERE id = 1",
    "ALTER TABLE p RENAME TO x; ALTER TABLE c RENAME TO p; ALTER TABLE x RENAME TO c",
    "CREATE TABLE x (<id>, <columns>); <copy> p <where>; DROP TABLE <p>; ALTER TABLE x RENAME TO <p>; <indexes>",
    "CREATE TABLE x (<id>, <columns>, <key>); <copy> c; DROP TABLE <c>; ALTER TABLE x RENAME TO <c>",
    "ALTER TABLE p RENAME TO old; CREATE TABLE p AS SELECT * FROM old; DROP TABLE old"
  ],
  copy: ["INSERT INTO x (id, k, u, n) SELECT id, k, u, n FROM"],
  where: ["", "WHERE id > 1"],
  script: ["<step>", "<step>", "<step>; <step>", "<step>; <step>; <step>"]
}

type Verdict = "accepted" | "orphan" | "mismatch"

/** Returns `undefined` if the schema or the script fails for another reason. */
const checkAllTables = (schema: string, script: string): Verdict | undefined => {
  using db = new DatabaseSync(":memory:", { enableForeignKeyConstraints: false })
  if (Result.isFailure(Result.try(() => db.exec(`${schema}; ${script}`)))) return undefined
  return Result.match(
    Result.try(() => db.prepare("PRAGMA foreign_key_check").get()),
    { onSuccess: (row) => (row === undefined ? "accepted" : "orphan"), onFailure: () => "mismatch" }
  )
}

it.effect("without an earlier orphan, a migration is refused exactly if SQLite's full check fails", () =>
  Effect.gen(function* () {
    const random = yield* Random.Random
    const generate = (text: string) => expand(grammar, text, () => random.nextDoubleUnsafe())
    const counts = { accepted: 0, orphan: 0, mismatch: 0 }
    for (let run = 0; run < scaled(8_000, 1_000); run++) {
      const [schema, script] = [generate("<schema>"), generate("<script>")]
      const expected = checkAllTables(schema, script)
      if (expected === undefined) continue
      counts[expected]++
      const database = inMemory([schema])
      // A key without a unique index passes in a script that only has CREATE and ALTER.
      const migrate = () => database.migrate([expected === "mismatch" ? `${script}; SELECT 1` : script])
      if (expected === "accepted") expect(migrate, `${schema}\n${script}`).not.toThrow()
      else expect(migrate, `${schema}\n${script}`).toThrow(/refers to no row|foreign key mismatch/)
      database.db.close()
    }
    for (const count of Object.values(counts)) expect(count).toBeGreaterThan(0)
  }).pipe(Random.withSeed("foreign keys"))
)
