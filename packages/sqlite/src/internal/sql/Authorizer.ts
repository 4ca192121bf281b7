/**
 * Examines what SQLite reports to its _authorizer_, a callback that it asks about each table, column and
 * function while it prepares a statement. Each such call is an _action_.
 *
 * `Statements` passes the actions of one statement to `addAction`, in SQLite's order. That collects the
 * `Findings`: what the statement does, and why it is refused, if it is. As with the other `Rules`, all
 * releases must accept and refuse the same migrations.
 */
import * as Rules from "./Rules.ts"
import * as Sqlite from "./Sqlite.ts"

type Name = string | null

/**
 * The arguments of one call of the authorizer. The meaning of `first` and `second` depends on the action: for
 * example, they are a table and a column for SQLITE_READ. `third` is usually the schema, but for
 * SQLITE_ALTER_TABLE it is the dropped column, if any. See https://sqlite.org/c3ref/c_alter_table.html.
 */
export type Action = readonly [code: number, first: Name, second: Name, third: Name]

/** What is known about a statement before it is prepared. */
interface Setting {
  /**
   * Whether it is a CREATE, ALTER, DROP or REINDEX. For those, SQLite itself reads and writes its internal
   * tables.
   */
  readonly changesSchema: boolean
  /**
   * The tables in which FTS5 and R*Tree keep their index. Their layout is not part of the replicated state.
   */
  readonly hiddenTables: ReadonlySet<string>
  readonly virtualTables: ReadonlySet<string>
  /**
   * Functions of the state machine that this statement must not call, although the connection has them
   * because a handler has run on it. A migration must call none of them.
   */
  readonly absentFunctions: ReadonlyArray<string>
}

/** What the actions of a statement have shown so far. `Statements` creates it, and reads the result. */
export interface Findings extends Setting {
  /** The functions that the statement calls. */
  readonly functions: Set<string>
  /** The names of the recursive CTEs, including those in views and triggers. */
  readonly recursions: Set<string>
  /**
   * In `bm25(posts)`, SQLite reports the call and then a read of `posts`, without saying that they belong
   * together. So a call of one of the `searchFunctions` sets this, and the next read of a virtual table is
   * taken for its argument, and clears it.
   */
  expectsTableArgument: boolean
  /** Whether the statement reads a column named `rank`, which every FTS5 table has. */
  readsRank: boolean
  readsVirtualTable: boolean
  /** Whether the statement changes rows or the schema. */
  writes: boolean
  /** Every call of the authorizer. They are collected only for a migration. */
  readonly actions: Array<Action> | undefined
  /** The first reason for which the statement is refused. */
  refusal: string | undefined
}

/**
 * Checks an action, and adds what it shows to `findings`. `context` is the name of the innermost trigger,
 * view or CTE in which the action occurs.
 */
export const addAction = (findings: Findings, action: Action, context: Name): void => {
  findings.actions?.push(action)
  if (findings.refusal !== undefined) return
  const { constants } = Sqlite.load()
  const [code, first, second] = action
  switch (code) {
    case constants.SQLITE_FUNCTION: {
      // The node's own triggers may call the node's own functions.
      const isOwnCall = [second, context].every((name) => name?.startsWith(Rules.reservedPrefix))
      if (isOwnCall) return
      // For this action, SQLite always passes the function's name.
      const name = second!.toLowerCase()
      findings.refusal = findCallRefusal(findings, name)
      noteCall(findings, name)
      return
    }
    case constants.SQLITE_RECURSIVE:
      findings.recursions.add(context ?? "")
      return
    case constants.SQLITE_SELECT:
      return
    case constants.SQLITE_PRAGMA:
      // FTS5 runs a PRAGMA when it opens a table. `Rules.findKeywordRefusal` has already refused those of the
      // user.
      return
    case constants.SQLITE_READ: {
      const table = toLowerCase(first)
      // The check comes first, because `noteRead` clears `expectsTableArgument`.
      findings.refusal = findReadRefusal(findings, table, second)
      noteRead(findings, table, second)
      return
    }
    default:
      findings.refusal = findWriteRefusal(findings, action)
      findings.writes = true
  }
}

const toLowerCase = (name: Name): string => name?.toLowerCase() ?? ""

/** The functions of FTS5 that take its table as an argument. */
const searchFunctions = ["match", "bm25", "highlight", "snippet", "fts5_get_locale"]

const noteCall = (findings: Findings, name: string): void => {
  findings.functions.add(name)
  if (searchFunctions.includes(name)) findings.expectsTableArgument = true
}

const noteRead = (findings: Findings, table: string, column: Name): void => {
  if (column === "rank") findings.readsRank = true
  if (findings.virtualTables.has(table)) {
    findings.readsVirtualTable = true
    findings.expectsTableArgument = false
  }
}

// The functions below change nothing. They get the names of functions and tables in lower case.

const findCallRefusal = ({ absentFunctions }: Setting, name: string): string | undefined => {
  // This is SQLite's own message, so the error is the same as on a node whose connection lacks the function.
  if (absentFunctions.includes(name)) return `no such function: ${name}`
  return name.startsWith(Rules.reservedPrefix) ? Rules.reservedNameRefusal : Rules.refusedFunctions.get(name)
}

const findReadRefusal = (findings: Readonly<Findings>, table: string, column: Name): string | undefined => {
  if (table.startsWith(Rules.reservedPrefix)) return Rules.reservedNameRefusal
  // An FTS5 table has a hidden column with the table's own name, which is meant to be passed to its
  // functions.
  const isTableColumn = findings.virtualTables.has(table) && column?.toLowerCase() === table
  if (isTableColumn && !findings.expectsTableArgument)
    return `the value of the column ${column} is a counter local to a node's connection; use it only with MATCH, bm25, highlight or snippet`
  // The counters of AUTOINCREMENT are part of the replicated state, so they may be read.
  if (table === "sqlite_sequence") return undefined
  return isForbiddenTable(findings, table) ? Rules.internalTableRefusal : undefined
}

/** Checks an action that writes a table, or changes the schema. */
const findWriteRefusal = (setting: Setting, [code, first, second, schema]: Action): string | undefined => {
  const { constants } = Sqlite.load()
  // Creating any temporary object inserts a row into the schema table of `temp`.
  if (code === constants.SQLITE_INSERT && schema === "temp")
    return "temporary objects exist on one node only; use a WITH clause or an ordinary table"
  if (code === constants.SQLITE_CREATE_VTABLE && !/^(fts5|rtree|rtree_i32)$/i.test(second ?? ""))
    return `the virtual table module ${second} is not supported; use fts5, rtree or an ordinary table`
  // In an update, `second` is a column, whose name may have the reserved prefix.
  const names = code === constants.SQLITE_UPDATE ? [first] : [first, second]
  if (names.some((name) => toLowerCase(name).startsWith(Rules.reservedPrefix)))
    return Rules.reservedNameRefusal
  return isForbiddenTable(setting, toLowerCase(first)) ? Rules.internalTableRefusal : undefined
}

/** Whether the table is internal to SQLite or to a virtual table, and this statement may not use it. */
const isForbiddenTable = ({ changesSchema, hiddenTables }: Setting, table: string): boolean => {
  // ALTER TABLE uses `pragma_quick_check` to check the existing rows.
  if (changesSchema && table === "pragma_quick_check") return false
  if (table === "dbstat" || table.startsWith("pragma_")) return true
  if (changesSchema) return false
  return table.startsWith("sqlite_") || hiddenTables.has(table)
}
