/**
 * The methods behind `effect-raft sql`. They are ordinary handlers, so all rules and limits of those apply.
 * The core recognizes them by the prefix of their names, and accepts only operators.
 */
import { Overloaded, QueryTooExpensive } from "@effect-raft/core/RaftError"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Hex from "effect/encoding/Hex"
import * as Schema from "effect/Schema"
import * as Catalog from "./Catalog.ts"
import type { Database } from "./Database.ts"
import { WriteInQuery } from "./Errors.ts"
import * as Explain from "./Explain.ts"
import * as Rules from "./Rules.ts"
import type { ReadSql, Sql } from "./Sql.ts"

/** What a query gets is the database itself. */
type NodeAccess = ReadSql & Pick<Database, "db" | "handler" | "maintain" | "statements" | "stats">

const payload = { statement: Schema.String }

const statementOf = (given: object): string => (given as { readonly statement: string }).statement

const Cell = Schema.Union([Schema.Null, Schema.String, Schema.Finite])
const isCell = Schema.is(Cell)

/** What JSON cannot hold exactly becomes text: a blob, an infinity, or an integer beyond 2^53. */
const toCell = (value: unknown): typeof Cell.Type => {
  if (value instanceof Uint8Array) return `x'${Hex.encode(value)}'`
  return isCell(value) ? value : (value as bigint | number).toString()
}

/**
 * A wrong statement is the operator's mistake, not a defect. The database remembers a fault of the node by
 * itself.
 */
const reportingMistakes = <A>(run: () => A): A | { readonly error: string } => {
  try {
    return run()
  } catch (cause) {
    if (cause instanceof QueryTooExpensive || cause instanceof Overloaded) throw cause
    return {
      error: cause instanceof WriteInQuery ? "it writes, which needs --write" : ErrorText.messageOf(cause)
    }
  }
}

export const commands = {
  "~SqlWrite": {
    role: "operator",
    payload: { statements: Schema.Array(Schema.String) },
    success: Schema.Int,
    error: Schema.String,
    apply: (sql: Sql, given: object) => {
      const { statements } = given as { readonly statements: ReadonlyArray<string> }
      const run = (text: string) => sql.run(Object.assign([text], { raw: [text] }))
      return reportingMistakes(() => ({ success: statements.reduce((rows, text) => rows + run(text), 0) }))
    }
  }
}

/**
 * Handlers may not explain a statement, because plans can differ between nodes. It passes the rules, but does
 * not run.
 */
const explain = ({ db, handler, statements }: NodeAccess, text: string) => ({
  columns: ["plan"],
  rows: Explain.readPlan(db, statements.get(text, handler).rewritten).map((step) => [step])
})

const listedStatements = 50

export const queries = {
  "~SqlRead": {
    payload,
    success: Schema.Struct({ columns: Schema.Array(Schema.String), rows: Schema.Array(Schema.Array(Cell)) }),
    error: Schema.String,
    read: (sql: ReadSql, given: object) =>
      reportingMistakes(() => {
        const text = statementOf(given)
        const prefix = /^\s*EXPLAIN\s+QUERY\s+PLAN\b/i.exec(Rules.mask(text))?.[0]
        if (prefix !== undefined) return explain(sql as NodeAccess, text.slice(prefix.length))
        const { columns, rows } = sql.executeArrays(text)
        return { columns, rows: rows.map((row) => row.map(toCell)) }
      })
  },
  "~SqlTop": {
    success: Schema.Array(Schema.Record(Schema.String, Cell)),
    read: (sql: ReadSql) => (sql as NodeAccess).stats.list(listedStatements)
  },
  "~SqlSchema": {
    success: Schema.Array(Schema.String),
    // Handlers may not read the catalog, so this uses the node's own access.
    read: (database: ReadSql) => (database as NodeAccess).maintain(Catalog.listObjects).map(({ sql }) => sql)
  }
}
