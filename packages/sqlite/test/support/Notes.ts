/**
 * Releases of a machine that differ in their migrations. A unique index fails as soon as it has two notes.
 */
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

export const define = (...later: ReadonlyArray<string | { readonly name: string; readonly sql: string }>) =>
  SqlMachine.Service<"Notes">()("test/Notes", {
    migrations: ["CREATE TABLE notes (text TEXT)", ...later],
    commands: {
      Add: {
        success: Schema.Int,
        apply: (sql) => ({ success: sql.run`INSERT INTO notes (text) VALUES ('same')` })
      },
      Clear: { success: Schema.Int, apply: (sql) => ({ success: sql.run`DELETE FROM notes` }) }
    },
    queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT 1 FROM notes`.length } }
  })

const withIndex = (kind: string) =>
  define({
    name: "by_text",
    sql: `ALTER TABLE notes ADD author TEXT; CREATE ${kind} by_text ON notes (text)`
  })

export const First = define()
export const Unique = withIndex("UNIQUE INDEX")
export const Indexed = withIndex("INDEX")
