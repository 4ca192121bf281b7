/**
 * A connection that runs one migration on a database file: in the child process, or in the node if that has
 * no child.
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
  readonly entry: Functions.Entry
}

export type Statement = readonly [text: string, ...values: Array<SQLInputValue>]

export const make = () => {
  let db: DatabaseSync | undefined
  return {
    /** Unless it returns a failure, its transaction stays open, and holds the write lock. */
    migrate: ({ entry, path, scripts, settings }: Request) => {
      db = new (Sqlite.load().DatabaseSync)(path, { timeout: 10_000 })
      db.exec(`${settings}; PRAGMA secure_delete = ON`)
      db.limits.length = Functions.maxValueBytes
      const environment: Functions.Environment = { entry, query: undefined, draws: 0, stored: new Set() }
      Functions.replace(db, environment)
      Recursion.install(db)
      const statements = new Statements(db, () => {})
      statements.readSchema()
      return Migration.run({ db, environment, statements }, scripts)
    },
    /** Commits the migration together with the statements that store its position. */
    commit: (statements: ReadonlyArray<Statement>): void => {
      for (const [text, ...values] of statements) db!.prepare(text).get(...values)
      db!.exec("COMMIT")
    },
    close: (): void => db?.close()
  }
}
