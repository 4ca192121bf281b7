/**
 * The requests with which the dashboard calls the methods of a state machine, and reads the rows of a table.
 * Both go to `POST /call` of the admin API, as those of `effect-raft call` and `effect-raft sql` do, so the
 * node applies the same roles and rules.
 */
import type { Method } from "@effect-raft/dashboard/internal/Contract"
import type { Answer as CallAnswer } from "@effect-raft/node/Admin"
import * as Request from "./request.ts"

/** Calls a method with the JSON that was typed into the form: as a web user, or else as an operator. */
export const call = async (
  { isQuery, machine, name }: Method,
  json: string,
  asUser: string | undefined
): Promise<Request.Answer<CallAnswer>> => {
  let payload: unknown
  try {
    payload = JSON.parse(json.trim() === "" ? "{}" : json)
  } catch (error) {
    return { problem: `The payload is not JSON, so nothing was sent: ${(error as SyntaxError).message}` }
  }
  if (typeof payload !== "object" || payload === null || Array.isArray(payload))
    return { problem: 'The payload must be a JSON object, such as {"by": 2}, so nothing was sent' }
  return (isQuery ? Request.query : Request.post)("/call", { machine, name, payload, asUser })
}

// --- Rows ---

export const pageSize = 50
/** A longer text or blob is cut by the node, so that a page of large values is still a small answer. */
export const maxCellLength = 1_000

/** The node sends a blob as `x'…'`, and an integer beyond 2^53 as its digits. */
export type Cell = string | number | null

export interface Rows {
  readonly columns: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ReadonlyArray<Cell>>
}

/** Which rows of a table to read. Without `order`, they come in the order in which SQLite finds them. */
export interface RowRange {
  readonly skipped: number
  readonly order?: { readonly column: string; readonly isDescending: boolean } | undefined
}

/** SQL has no parameters for names. Within double quotes, every character is text, except for the quote. */
const quote = (name: string): string => `"${name.replaceAll('"', '""')}"`

/**
 * Reads a page of rows, and one more row if there is another page. A value that was cut has one character or
 * byte more than {@link maxCellLength}.
 */
export const readRows = async (
  machine: string,
  table: string,
  { order, skipped }: RowRange
): Promise<Request.Answer<Rows>> => {
  const header = await select(machine, `SELECT * FROM ${quote(table)} LIMIT 0`)
  if ("problem" in header) return header
  const { columns } = header.result
  const cells = columns
    .map(quote)
    .map(
      (column) =>
        `iif(length(${column}) > ${maxCellLength}, substr(${column}, 1, ${maxCellLength + 1}), ${column})`
    )
  const orderBy =
    order === undefined ? "" : ` ORDER BY ${quote(order.column)}${order.isDescending ? " DESC" : ""}`
  const page = await select(
    machine,
    `SELECT ${cells.join(", ")} FROM ${quote(table)}${orderBy} LIMIT ${pageSize + 1} OFFSET ${skipped}`
  )
  return "problem" in page ? page : { result: { columns, rows: page.result.rows } }
}

/** Runs a statement with the built-in query `~SqlRead`, which refuses to write. */
const select = async (machine: string, statement: string): Promise<Request.Answer<Rows>> => {
  const answer = await Request.query<
    { readonly isError: true; readonly value: string } | { readonly isError: false; readonly value: Rows }
  >("/call", { machine, name: "~SqlRead", payload: { statement } })
  if ("problem" in answer) return answer
  return answer.result.isError ? { problem: answer.result.value } : { result: answer.result.value }
}
