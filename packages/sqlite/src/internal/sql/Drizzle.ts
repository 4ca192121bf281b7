/**
 * Gives `sql` the shape that Drizzle's driver for Durable Objects expects: of its synchronous ones, it alone
 * imports no database.
 */
import type { ReadSql } from "./Sql.ts"
import * as Values from "./Values.ts"

export const makeClient = (sql: ReadSql): object => ({
  sql: {
    // The driver says only afterwards whether it wants arrays, objects or nothing.
    exec: (text: string, ...values: ReadonlyArray<unknown>) => {
      const { columns, rows } = sql.executeArrays(text, values)
      const toArray = () => {
        Values.refuseDuplicate(Values.findDuplicate(columns))
        return rows.map((row) => Object.fromEntries(columns.map((name, at) => [name, row[at]])))
      }
      return { toArray, next: () => ({ value: toArray()[0] }), raw: () => ({ toArray: () => rows }) }
    }
  },
  transactionSync: () => {
    throw new Error("a command is already a transaction; return an error to undo it")
  }
})
