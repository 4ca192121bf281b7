/**
 * `effect-raft sql`: runs an operator's statement on a SQL machine, by calling its built-in methods through
 * the admin API.
 */
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as StandardOutput from "../StandardOutput.ts"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { fail, fileErrorText, misuse } from "../ExitCode.ts"
import * as Operator from "../client/Operator.ts"
import * as SqlLines from "../client/SqlLines.ts"
import * as Table from "../output/Table.ts"

/** The limit of the admin API for a request. */
const maxStatementBytes = 64 * 1024
/** The input of --lines is read completely before its first statement runs. */
const maxLinesBytes = 64 * 1024 * 1024
/** Each row of a table is padded to the widest one, so one large value would multiply. */
const maxCellLength = 200

const Rows = Schema.Struct({
  columns: Schema.Array(Schema.String),
  rows: Schema.Array(Schema.Array(Schema.Union([Schema.Null, Schema.String, Schema.Finite])))
})

const readStdin = Effect.fnUntraced(function* (maxBytes: number) {
  const { stdin, stdinIsTerminal } = yield* Stdio.Stdio
  if (yield* stdinIsTerminal) return ""
  return yield* stdin.pipe(
    Stream.mapError((error) => misuse(`Standard input cannot be read: ${fileErrorText(error)}`)),
    Stream.limitBytes(maxBytes, () =>
      Stream.fail(misuse(`Standard input has more than ${maxBytes} bytes; split it`))
    ),
    Stream.decodeText,
    Stream.mkString
  )
})

/**
 * Rows come from an application's users, and must not forge lines or control the terminal. JSON stays valid.
 */
const escape = (text: string): string =>
  text.replaceAll(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, (found) =>
    found === "\n" ? "\\n" : `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`
  )

const formatCell = (value: string | number | null): string => {
  const text = String(value ?? "NULL")
  return escape(text.length > maxCellLength ? `${text.slice(0, maxCellLength)}…` : text)
}

const printJson = (value: unknown) => StandardOutput.printLine(escape(JSON.stringify(value)))

const printRows = ({ columns, rows }: typeof Rows.Type, asJson: boolean) => {
  if (!asJson)
    return StandardOutput.printLine(Table.format([columns, ...rows].map((row) => row.map(formatCell))))
  const duplicate = columns.find((name, at) => columns.indexOf(name) !== at)
  return duplicate === undefined
    ? printJson(rows.map((row) => Object.fromEntries(columns.map((name, at) => [name, row[at]]))))
    : Effect.fail(misuse(`Two columns are named ${escape(duplicate)}; for --json, rename one with AS`))
}

/** Keeps the lines and tabs of each statement. */
const printSchema = (statements: ReadonlyArray<string>) =>
  StandardOutput.printLine(statements.map((text) => `${text.replaceAll(/[^\n\t]+/g, escape)};`).join("\n"))

const Statement = Schema.Struct({
  method: Schema.String,
  text: Schema.String,
  plan: Schema.String,
  calls: Schema.Finite,
  totalMillis: Schema.Finite,
  maxMillis: Schema.Finite,
  rows: Schema.Finite,
  childRuns: Schema.Finite
})

const shownStatements = 10

/** The text is complete and on a line of its own, so that it can be copied. */
const formatStatement = (
  { calls, childRuns, maxMillis, method, plan, rows, text, totalMillis }: typeof Statement.Type,
  at: number
): string => {
  const format = (millis: number) => `${millis.toFixed(millis < 10 ? 2 : 0)} ms`
  const times = `total ${format(totalMillis)}, mean ${format(totalMillis / Math.max(1, calls))}, longest ${format(maxMillis)}`
  return [
    `${at + 1}. ${method}: ${times}, calls ${calls}, rows ${rows}${childRuns > 0 ? "+" : ""}, in child ${childRuns}`,
    `   ${text}`,
    ...plan.split("\n").map((step) => `     ${step}`)
  ]
    .map(escape)
    .join("\n")
}

const printTop = (url: string, statements: ReadonlyArray<typeof Statement.Type>) => {
  const { origin } = new URL(url)
  const title =
    statements.length === 0
      ? `The node at ${origin} has not run any statements since it started; ask another with --endpoint`
      : `Statements run by the node at ${origin} since it started, by total time, with their plans`
  return StandardOutput.printLine(
    [title, ...statements.slice(0, shownStatements).map(formatStatement)].join("\n\n")
  )
}

interface Target {
  readonly admin: Admin.Admin
  readonly machine: string | undefined
  /** The node to ask instead of the leader. */
  readonly url?: string
}

const call = Effect.fnUntraced(function* <A>(
  { admin, machine, url }: Target,
  name: string,
  payload: Schema.JsonObject,
  success: Schema.Codec<A>
) {
  const request = { name, machine, payload }
  const answer = name === "~SqlWrite" ? admin.call(request) : admin.query(request, { url })
  const { isError, value } = yield* Effect.mapError(answer, (error) =>
    Operator.failureOf(error, 'effect-raft sql "SELECT …"')
  )
  if (!isError && Schema.is(success)(value)) return value
  const text = escape(typeof value === "string" ? value : JSON.stringify(value))
  return yield* fail(isError ? `The statement failed: ${text}` : `Unexpected answer: ${text.slice(0, 200)}`)
})

const makeSwitch = (name: string, description: string) =>
  Flag.Boolean(name).pipe(Flag.withDescription(description), Flag.withDefault(false))

export const sql = Command.make(
  "sql",
  {
    nodes: EndpointFlags.httpNodes,
    argument: Argument.String("statement").pipe(
      Argument.withDescription("One SQL statement; by default it is read from standard input"),
      Argument.withDefault("-")
    ),
    machine: Flag.String("machine").pipe(
      Flag.withMetavar("NAME"),
      Flag.withDescription("The SQL machine, as in `effect-raft status`. Required if there are several"),
      Flag.optional,
      Flag.map(Option.getOrUndefined<string>)
    ),
    write: makeSwitch("write", "Allow the statement to change rows, and print how many it changed"),
    lines: makeSwitch(
      "lines",
      "With --write: run each line as a statement, in batches. If a line fails, all lines before it are applied, and no others"
    ),
    schema: makeSwitch("schema", "Print the current schema instead of running a statement"),
    top: makeSwitch(
      "top",
      "List the statements that have taken the most time on the node at the first --endpoint, with their plans"
    ),
    json: makeSwitch("json", `Print JSON. A table shows only ${maxCellLength} characters of a value`)
  },
  Effect.fnUntraced(function* ({ argument, json, lines, machine, nodes, schema, top, write }) {
    if (lines && !write) return yield* misuse("--lines needs --write")
    if (top) {
      if (write || schema || argument !== "-")
        return yield* misuse("--top cannot be used with a statement, --write or --schema")
      const [url] = nodes.endpoints
      const statements = yield* Operator.use(nodes, (admin) =>
        call({ admin, machine, url }, "~SqlTop", {}, Schema.Array(Statement))
      )
      return yield* json ? printJson(statements) : printTop(url, statements)
    }
    if (schema) {
      if (write || argument !== "-")
        return yield* misuse("--schema cannot be used with a statement or --write")
      const statements = yield* Operator.use(nodes, (admin) =>
        call({ admin, machine }, "~SqlSchema", {}, Schema.Array(Schema.String))
      )
      return yield* json ? printJson(statements) : printSchema(statements)
    }
    const statement =
      argument === "-" ? yield* readStdin(lines ? maxLinesBytes : maxStatementBytes) : argument
    if (statement.trim() === "")
      return yield* misuse("Give a statement as the argument or on standard input, or --schema or --top")
    if (!write) {
      const rows = yield* Operator.use(nodes, (admin) =>
        call({ admin, machine }, "~SqlRead", { statement }, Rows)
      )
      return yield* printRows(rows, json)
    }
    const changedRows = yield* Operator.use(nodes, (admin) => {
      const send = (statements: ReadonlyArray<string>) =>
        call({ admin, machine }, "~SqlWrite", { statements }, Schema.Int)
      return lines ? SqlLines.write(statement, send) : send([statement])
    })
    return yield* json
      ? printJson({ changedRows })
      : StandardOutput.printLine(`${changedRows} ${changedRows === 1 ? "row" : "rows"} changed`)
  })
).pipe(
  Command.withDescription(
    "Run one statement on a SQL machine, under the rules and limits of its handlers. It is read-only unless --write is given; " +
      "only a migration can change the schema. The client must be an operator. Blobs and integers beyond 2^53 are printed as text. " +
      "Exit codes: 0 done; 1 the statement failed; 2 wrong usage, the query is too expensive, or permission denied; " +
      "3 no leader, and nothing has changed; 4 the statement may or may not have been applied."
  ),
  Command.withShortDescription("Read or correct the rows of a SQL machine"),
  Command.withExamples([
    { command: 'effect-raft sql "SELECT * FROM orders LIMIT 10"', description: "Read" },
    { command: "effect-raft sql --top", description: "Find the most expensive statements" },
    {
      command: 'effect-raft sql "EXPLAIN QUERY PLAN SELECT * FROM orders WHERE guest = ?"',
      description: "Show a plan"
    },
    { command: 'effect-raft sql --write "DELETE FROM orders WHERE id = 7"', description: "Remove a bad row" }
  ])
)
