/**
 * A connection that runs the scripts of one migration entry on a database file. It usually lives in a child
 * process, but `files/Migrations` uses it in the node itself if the database is new and the scripts read no
 * rows, or if no child process can be started.
 *
 * The node calls `migrate` and then, if the scripts have succeeded, `commit`. Nothing is committed before
 * that call, so if the connection is closed or its process is killed earlier, the database keeps its old
 * schema.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Functions from "../sql/Functions.ts"
import * as Migration from "../sql/Migration.ts"
import * as Recursion from "../sql/Recursion.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import { Statements } from "../sql/Statements.ts"

export interface Request {
  readonly path: string
  /** The pragmas of the node's own connection. */
  readonly settings: string
  readonly scripts: ReadonlyArray<string>
  /** The log entry's timestamp and seed, from which the scripts get the time and random numbers. */
  readonly entry: Functions.Entry
}

/** The text of a statement, followed by the values of its placeholders. */
export type Statement = readonly [text: string, ...values: Array<SQLInputValue>]

export const make = () => {
  /** Opened by `migrate`. */
  let db: DatabaseSync | undefined
  return {
    /**
     * Runs the scripts in one transaction. If they succeed, it returns `undefined`, and the transaction stays
     * open and holds the write lock. If a script fails as it would on every node, it rolls back and returns
     * that failure. For a problem of this node, such as a full disk, it throws.
     */
    migrate: ({ entry, path, scripts, settings }: Request) => {
      db = new (Sqlite.load().DatabaseSync)(path, { timeout: 10_000 })
      // As on the node's own connection, `secure_delete` overwrites deleted rows, so that they are in no
      // later backup.
      db.exec(`${settings}; PRAGMA secure_delete = ON`)
      db.limits.length = Functions.maxValueBytes
      const environment: Functions.Environment = { entry, query: undefined, draws: 0, stored: new Set() }
      Functions.replace(db, environment)
      Recursion.install(db)
      // The callback is for caches that depend on prepared statements, and there are none here.
      const statements = new Statements(db, () => {})
      statements.readSchema()
      return Migration.run({ db, environment, statements }, scripts)
    },
    /**
     * Runs the statements that store the database's new position in the log, and commits them atomically with
     * the migration.
     */
    commit: (statements: ReadonlyArray<Statement>): void => {
      for (const [text, ...values] of statements) db!.prepare(text).get(...values)
      db!.exec("COMMIT")
    },
    close: (): void => db?.close()
  }
}
