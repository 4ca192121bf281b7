/**
 * Releases of one small SQL machine that differ only in their migrations, for tests that deploy one release
 * after another.
 *
 * Every note has the same text. So a test makes the migration of `Unique` fail by adding two notes, and lets
 * it succeed by clearing them.
 */
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** A release with the migration that creates the table, followed by `laterMigrations`. */
export const define = (
  ...laterMigrations: ReadonlyArray<string | { readonly name: string; readonly sql: string }>
) =>
  SqlMachine.Service<"Notes">()("test/Notes", {
    migrations: ["CREATE TABLE notes (text TEXT)", ...laterMigrations],
    commands: {
      Add: {
        success: Schema.Int,
        apply: (sql) => ({ success: sql.run`INSERT INTO notes (text) VALUES ('same')` })
      },
      Clear: { success: Schema.Int, apply: (sql) => ({ success: sql.run`DELETE FROM notes` }) }
    },
    queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT 1 FROM notes`.length } }
  })

/** A release whose second migration adds the column `author`, and then an index on the text. */
const withIndex = (kind: "INDEX" | "UNIQUE INDEX") =>
  define({
    name: "by_text",
    sql: `ALTER TABLE notes ADD author TEXT; CREATE ${kind} by_text ON notes (text)`
  })

/** Has only the migration that creates the table. */
export const FirstRelease = define()
/** Its second migration fails if there are two or more notes. */
export const Unique = withIndex("UNIQUE INDEX")
/** Its second migration has the same name as that of `Unique`, but succeeds with any notes. */
export const Indexed = withIndex("INDEX")
