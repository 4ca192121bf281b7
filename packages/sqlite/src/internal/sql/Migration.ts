/**
 * Runs migrations as SQLite's manual does ("Making Other Kinds Of Table Schema Changes"):
 * with foreign keys off, and `foreign_key_check` at the end.
 *
 * `PRAGMA foreign_keys` has no effect in a transaction, and ours can be committed only with a position in the log. So
 * violations are deferred and then forgotten, and a DROP TABLE is kept from finding the rows that refer to its table.
 */
import type { DatabaseSync } from "node:sqlite"
import { messageOf } from "@effect-raft/core/RaftError"
import { CommandDefect } from "@effect-raft/core/StateMachine"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as Sqlite from "./Sqlite.ts"
import type { Interceptor, Prepared } from "./Statements.ts"
import * as Errors from "./Errors.ts"

export interface Connection {
  readonly db: DatabaseSync
  /** Prepares and checks the first statement of a text. */
  readonly prepare: (text: string, masked: string) => Prepared
  readonly execute: (prepared: Prepared) => void
  readonly intercept: (interceptor: Interceptor | undefined) => void
  /** The schema may have changed. */
  readonly afterScript: () => void
}

/** A script has failed, as it does on every node. */
export class ScriptFailed extends CommandDefect {
  /** Its index among the scripts. */
  readonly at: number

  constructor(at: number, cause: unknown) {
    super(cause)
    this.at = at
  }
}

/** Throws {@link ScriptFailed} unless the cause is a fault of this node; the caller rolls back. */
export const run = (connection: Connection, scripts: ReadonlyArray<string>): void => {
  for (const [at, script] of scripts.entries()) {
    try {
      if (script !== "") runAndCheck(connection, script)
    } catch (cause) {
      throw Errors.isFault(cause) ? cause : new ScriptFailed(at, cause)
    }
  }
}

/** Each migration is checked by itself, so that its outcome does not depend on which others are released with it. */
const runAndCheck = (connection: Connection, script: string): void => {
  const { db } = connection
  const countReserved = () => Catalog.definitionsOf(db).filter(({ name }) => Catalog.isReserved(name)).length
  const reserved = countReserved()
  db.exec("PRAGMA defer_foreign_keys = ON")
  try {
    const keywords = runScript(connection, script)
    connection.afterScript()
    // The authorizer does not see the new name of a table.
    if (countReserved() > reserved) throw new Error(Rules.reservedNames)
    Catalog.checkColumnNames(db)
    // FTS5 reads its content table unseen by the authorizer.
    for (const text of Catalog.listContentReads(db)) connection.prepare(text, Rules.mask(text))
    // The check of foreign keys reads whole tables, and these statements cannot break one.
    if (Array.from(keywords).some((keyword) => !["CREATE", "ALTER", "REINDEX"].includes(keyword)))
      checkForeignKeys(db)
    checkRowids(db)
  } finally {
    db.exec("PRAGMA defer_foreign_keys = OFF")
  }
}

export const checkForeignKeys = (db: DatabaseSync): void => {
  const found = db.prepare("PRAGMA foreign_key_check", { readBigInts: true }).get()
  if (found === undefined) return
  const [table, rowid, parent] = [String(found["table"]), found["rowid"], String(found["parent"])]
  const row = typeof rowid === "bigint" ? `the row of ${table} with the rowid ${rowid}` : `a row of ${table}`
  throw new Error(`FOREIGN KEY constraint failed: ${row} refers to no row of ${parent}`)
}

export const checkRowids = (db: DatabaseSync): void => {
  for (const type of ["table", "virtual"] as const) Catalog.rowidCheck(db, type)()
  // The row may be gone. Commands start from 9e18 at most, and cannot count this far.
  if (!Catalog.tablesOf(db).some(({ name }) => name === "sqlite_sequence")) return
  const found = db.prepare("SELECT name FROM sqlite_sequence WHERE seq > 9.1e18").get()
  if (found !== undefined)
    throw new Error(`AUTOINCREMENT of ${String(found["name"])} could run out; use smaller ids`)
}

/** Migration tools write these around the rebuild of a table. They are not passed to SQLite. */
const foreignKeyPragma =
  /^[\s;]*PRAGMA\s+(defer_)?foreign_keys\s*=\s*(?:(OFF|FALSE|NO|0)|ON|TRUE|YES|1)\s*(?:;|$)/i

/** Scripts for other tools ask for a transaction and for a check of the foreign keys. Every migration has both, so these are skipped. */
const transactionBoundary =
  /^[\s;]*(?:BEGIN(?:\s+(?:DEFERRED|IMMEDIATE|EXCLUSIVE))?|COMMIT|END)(?:\s+TRANSACTION)?\s*(?:;|$)/i
const foreignKeyCheck = /^[\s;]*PRAGMA\s+(?:main\.)?foreign_key_check\s*(?:\([^();]*\)\s*)?(?:;|$)/i

/** Returns the keywords of its statements. */
const runScript = (connection: Connection, script: string): ReadonlySet<string> => {
  const keywords = new Set<string>()
  const masked = Rules.mask(script)
  let areKeysOff = false
  for (let at = 0; /[^\s;]/.test(masked.slice(at));) {
    const rest = masked.slice(at)
    const pragma = foreignKeyPragma.exec(rest)
    if (pragma !== null) {
      const [, defer, off] = pragma
      if (defer === undefined) areKeysOff = off !== undefined
    }
    const skipped = pragma ?? transactionBoundary.exec(rest) ?? foreignKeyCheck.exec(rest)
    if (skipped === null) {
      keywords.add(Rules.keywordOf(rest))
      at += runStatement(connection, script.slice(at), rest, areKeysOff)
    } else at += skipped[0].length
  }
  return keywords
}

/** Runs the first statement of a script, and returns its length. */
const runStatement = (
  connection: Connection,
  script: string,
  masked: string,
  areKeysOff: boolean
): number => {
  const { constants: c } = Sqlite.load()
  const keyword = Rules.keywordOf(masked)
  const isDrop = keyword === "DROP"
  const mustNotCascade = areKeysOff && !Rules.schemaKeywords.includes(keyword)
  const children = isDrop || mustNotCascade ? listChildTables(connection.db) : []
  const writes: Array<Write> = []
  let text = script
  connection.intercept((action, table, context) => {
    const isWrite = action === c.SQLITE_INSERT || action === c.SQLITE_UPDATE || action === c.SQLITE_DELETE
    if (isWrite && context === null) writes.push({ table: table!, isDelete: action === c.SQLITE_DELETE })
    // DROP TABLE deletes all rows first, which would search the tables that refer to them, and run ON DELETE there.
    return isDrop && action === c.SQLITE_READ && children.includes(table!)
  })
  try {
    checkDefaults(connection, script, masked)
    const prepared = connection.prepare(script, masked)
    text = prepared.text
    // The authorizer cannot tell these reads from SQLite's own.
    if (/\bsqlite_(temp_)?(master|schema)\b/i.test(Rules.removeComments(text)))
      throw new Error(Rules.internalTables)
    if (mustNotCascade) checkNoCascade(writes, children)
    const mayNameVirtualTable = /\b(CREATE\s+VIRTUAL|RENAME\s+TO)\b/i.test(Rules.mask(text))
    const tablesBefore = mayNameVirtualTable ? Catalog.tablesOf(connection.db) : undefined
    connection.execute(prepared)
    if (tablesBefore !== undefined) checkShadowTables(connection.db, tablesBefore)
    if (keyword === "ALTER" && /\bAS\s*\(/i.test(Rules.mask(text))) checkGeneratedColumns(connection.db)
    return text.length
  } catch (cause) {
    if (Errors.isFault(cause)) throw cause
    const start = text
      .slice(masked.search(/[^\s;]/))
      .replaceAll(/\s+/g, " ")
      .slice(0, 80)
    throw new Error(`${messageOf(cause)} (in: ${start})`, { cause })
  } finally {
    connection.intercept(undefined)
  }
}

/**
 * Only newer versions of SQLite report the functions in a DEFAULT to the authorizer, and all accept an unknown one. So the outcome
 * would depend on a node's SQLite, and on whether a handler has defined the function there. A SELECT is checked alike on all nodes.
 */
const checkDefaults = (connection: Connection, script: string, masked: string): void => {
  const definition = /^[\s;]*(?:CREATE|ALTER)\s+TABLE\b[^;]*/i.exec(masked)?.[0] ?? ""
  for (const { index } of definition.matchAll(/\bDEFAULT\s*\(/gi)) {
    const select = `SELECT ${script.slice(index + "DEFAULT".length, Rules.closingAfter(definition, index) + 1)}`
    connection.prepare(select, Rules.mask(select))
  }
}

/** ADD COLUMN accepts an unknown function. Once a handler had defined it, SQLite could no longer load the schema. */
const checkGeneratedColumns = (db: DatabaseSync): void => {
  for (const { name, type } of Catalog.tablesOf(db))
    if (type === "table") db.prepare(`SELECT * FROM ${Catalog.quote(name)}`)
}

/**
 * SQLite recognizes the shadow tables of a virtual table by their names alone, and makes them read-only. After a DROP of the
 * virtual table, an ordinary table with such a name would stay read-only, but only on the nodes that have not restarted.
 */
const checkShadowTables = (db: DatabaseSync, before: ReadonlyArray<Catalog.Table>): void => {
  const ordinary = new Set(before.filter(({ type }) => type === "table").map(({ name }) => name))
  const claimed = Catalog.tablesOf(db).find(({ name, type }) => type === "shadow" && ordinary.has(name))
  if (claimed !== undefined)
    throw new Error(
      `SQLite would take ${claimed.name} for a part of this virtual table, and make it read-only; give the virtual table a different name`
    )
}

/** The tables that have a foreign key. */
const listChildTables = (db: DatabaseSync): ReadonlyArray<string> =>
  db
    .prepare(
      "SELECT DISTINCT t.name FROM sqlite_schema t, pragma_foreign_key_list(t.name) WHERE t.type = 'table'"
    )
    .all()
    .map(({ name }) => String(name))

/** A write outside of a trigger: first that of the statement itself, and then those of the actions of foreign keys. */
interface Write {
  readonly table: string
  readonly isDelete: boolean
}

/** The action of a DELETE or UPDATE cannot be switched off, and must not surprise a script that has asked for that. */
const checkNoCascade = ([own, ...others]: ReadonlyArray<Write>, children: ReadonlyArray<string>): void => {
  // An UPDATE is reported once for each column.
  const action = others.find(
    ({ isDelete, table }) => children.includes(table) && (table !== own!.table || isDelete || own!.isDelete)
  )
  if (action !== undefined)
    throw new Error(
      `this statement would run the action of a foreign key of ${action.table}, although foreign_keys is OFF. ` +
        "Rebuild the table with DROP TABLE, which runs none, or move the statement after PRAGMA foreign_keys = ON"
    )
}
