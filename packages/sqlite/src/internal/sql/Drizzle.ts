/**
 * Implements `SqlMachine.toDrizzleClient`, which lets a handler use Drizzle ORM.
 *
 * The client imitates the storage of a Cloudflare Durable Object, so that it fits the driver
 * `drizzle-orm/durable-sqlite`. Handlers need a synchronous driver, and this is the only one of those that
 * imports no database library of its own.
 */
import type { ReadSql } from "./Sql.ts"
import * as Values from "./Values.ts"

export const makeClient = (sql: ReadSql): object => ({
  sql: {
    // The driver first calls `exec`, and only then shows whether it wants the rows as objects, as arrays, or
    // not at all. So the statement runs at once and returns arrays, which are converted on demand.
    exec: (text: string, ...values: ReadonlyArray<unknown>) => {
      const { columns, rows } = sql.executeArrays(text, values)
      const toObjects = () => {
        Values.refuseDuplicate(Values.findDuplicate(columns))
        return rows.map((row) => Object.fromEntries(columns.map((name, at) => [name, row[at]])))
      }
      return {
        toArray: toObjects,
        // This is not a real iterator: it always returns the first row.
        next: () => ({ value: toObjects()[0] }),
        raw: () => ({ toArray: () => rows })
      }
    }
  },
  transactionSync: () => {
    throw new Error("a command is already a transaction; return an error to undo it")
  }
})
