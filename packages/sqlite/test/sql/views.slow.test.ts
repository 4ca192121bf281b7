/**
 * Compares migrations with plain SQLite, on random scripts that change what nested views are built on.
 *
 * SQLite caches the columns of a view on each connection, and the checks of a migration fill that cache when
 * they read the catalog. If the cache outlived a change of the schema, a view would put its values under the
 * wrong names.
 *
 * Each script runs as a migration of our `Database`, and in a transaction of a plain connection, which is the
 * oracle. Both must accept or refuse it alike, and must then return the same rows.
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
 * Generates the scripts: `expand` replaces each `<name>` with a random one of the alternatives under that
 * name.
 *
 * `<schema>` creates the view `top`, which reads `middle`, which reads `bottom`, which reads the table `t`. A
 * `<script>` changes some of them, or copies a column of a view into the table `log`, or does both. So `log`
 * shows what a view returned in the middle of a migration.
 */
const grammar: Grammar = {
  columns: ["a, b, c", "b, a, c", "c, b, a", "b, a", "a, c"],
  selection: ["*", "*", "*", "<columns>", "a + 100 AS d, *"],
  view: ["bottom", "middle", "top"],
  bottom: ["CREATE VIEW bottom AS SELECT <selection> FROM t"],
  middle: ["CREATE VIEW middle AS SELECT <selection> FROM bottom"],
  top: ["CREATE VIEW top AS SELECT * FROM middle"],
  rows: ["(SELECT 1 AS a, 2 AS b, 3 AS c UNION ALL SELECT 4, 5, 6)"],
  table: ["CREATE TABLE t AS SELECT <columns> FROM <rows>"],
  schema: [
    `CREATE TABLE log (id INTEGER PRIMARY KEY AUTOINCREMENT, value);
     CREATE TABLE t AS SELECT * FROM <rows>; <bottom>; <middle>; <top>`
  ],
  change: [
    "DROP VIEW bottom; <bottom>",
    "DROP VIEW IF EXISTS middle; <middle>",
    "DROP VIEW bottom; CREATE TABLE bottom AS SELECT <columns> FROM <rows>",
    "DROP TABLE t; <table>",
    "DROP TABLE t; CREATE VIRTUAL TABLE t USING fts5(c, a, b); INSERT INTO t VALUES (7, 8, 9)",
    "ALTER TABLE t RENAME TO renamed",
    "ALTER TABLE t RENAME TO old; <table>; DROP VIEW bottom; <bottom>; DROP TABLE old",
    `CREATE TABLE rebuilt AS SELECT <columns> FROM t; DROP TABLE t;
     CREATE TABLE t AS SELECT * FROM rebuilt; DROP TABLE rebuilt`,
    // SQLite refuses this rename while a view refers to the dropped table.
    "CREATE TABLE rebuilt AS SELECT <columns> FROM t; DROP TABLE t; ALTER TABLE rebuilt RENAME TO t",
    "ALTER TABLE t ADD e DEFAULT 7",
    "ALTER TABLE t DROP c",
    "ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME x TO b"
  ],
  read: ["INSERT INTO log (value) SELECT a FROM <view>", "INSERT INTO log (value) SELECT b FROM <view>"],
  script: ["<change>", "<read>", "<change>; <read>", "<read>; <change>; <read>", "<change>; <change>; <read>"]
}

const succeeds = (run: () => void): boolean => Result.isSuccess(Result.try(run))

/**
 * Returns the rows of `log` and of each view as JSON, which also shows the order of their columns. For a view
 * that cannot be read, it returns SQLite's error instead.
 */
const readAll = (db: DatabaseSync): ReadonlyArray<string> =>
  ["log", "bottom", "middle", "top"].map((name) => {
    const rows = Result.try(() => JSON.stringify(db.prepare(`SELECT * FROM ${name}`).all()))
    return Result.getOrElse(rows, String)
  })

it.effect("migrations that change what is under nested views give the same rows as in plain SQLite", () =>
  Effect.gen(function* () {
    const random = yield* Random.Random
    const generate = (text: string) => expand(grammar, text, () => random.nextDoubleUnsafe())
    const counts = { accepted: 0, refused: 0 }
    for (let run = 0; run < scaled(500, 100); run++) {
      using plain = new DatabaseSync(":memory:")
      const database = inMemory([])
      const scripts = ["<schema>", "<script>", "<script>", "<script>"].map(generate)
      for (const [index, script] of scripts.entries()) {
        // A failure prints this, so that it can be reproduced by hand.
        const scriptsSoFar = scripts.slice(0, index + 1).join("\n-- next migration\n")

        // Plain SQLite decides what is expected.
        plain.exec("BEGIN")
        const isAccepted = succeeds(() => plain.exec(script))
        plain.exec(isAccepted ? "COMMIT" : "ROLLBACK")
        counts[isAccepted ? "accepted" : "refused"]++

        const migrate = () => database.migrate([script])
        expect(succeeds(migrate), scriptsSoFar).toBe(isAccepted)
        expect(readAll(database.db), scriptsSoFar).toEqual(readAll(plain))
      }
      database.db.close()
    }

    // The grammar must produce mostly valid scripts, but also some that are rolled back.
    expect(counts.accepted).toBeGreaterThan(counts.refused)
    expect(counts.refused).toBeGreaterThan(0)
  }).pipe(Random.withSeed("views"))
)
