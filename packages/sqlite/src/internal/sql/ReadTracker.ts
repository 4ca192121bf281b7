/**
 * Tells whether a command has written a table that a live query has read.
 *
 * The tables of a statement are those that its compiled program opens, which includes views, triggers and the actions of
 * foreign keys. The authorizer is not enough: it does not report a table of which a join uses only the columns in USING.
 * A command only notes the text of its statements, so a machine without subscribers explains none.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

/** A program does not name the virtual tables that it uses, so all of them count as one, with their shadow tables. */
const virtualTables = "raft_virtual"

/** Valid for one connection and schema, and a bounded number of statements: see `reset`. */
export class ReadTracker {
  /** The tables that the running live query has read; `undefined` if none is running. */
  reads: Set<string> | undefined
  private readonly db: () => DatabaseSync
  /** The statements that have written since `writtenAt` was last updated. */
  private readonly written = new Set<string>()
  /** For each table, the value of `clock` when a write to it was last found. */
  private readonly writtenAt = new Map<string, number>()
  private clock = 0
  private resetAt = 0
  private readonly opened = new Map<string, ReadonlyArray<string>>()
  private tablesByRootPage: ReadonlyMap<unknown, string> | undefined

  constructor(db: () => DatabaseSync) {
    this.db = db
  }

  /** A statement is about to run. */
  onStatement(text: string, writes: boolean): void {
    if (writes) this.written.add(text)
    else if (this.reads !== undefined) for (const table of this.findTables(text, false)) this.reads.add(table)
  }

  /** Forgets the schema and all statements. Every table counts as written. */
  reset(): void {
    this.resetAt = ++this.clock
    this.written.clear()
    this.writtenAt.clear()
    this.opened.clear()
    this.tablesByRootPage = undefined
  }

  /** Runs a query, and returns a function that tells whether one of its tables may have changed since. */
  track(run: () => void): () => boolean {
    this.collectWrites()
    const [began, reads] = [this.clock, new Set<string>()]
    this.reads = reads
    try {
      run()
    } finally {
      this.reads = undefined
    }
    const tables = Array.from(reads)
    return () => {
      this.collectWrites()
      return this.resetAt > began || tables.some((table) => (this.writtenAt.get(table) ?? 0) > began)
    }
  }

  private collectWrites(): void {
    if (this.written.size === 0) return
    this.clock += 1
    try {
      for (const text of this.written)
        for (const table of this.findTables(text, true)) this.writtenAt.set(table, this.clock)
      this.written.clear()
    } catch {
      // It is unknown what was written, so all queries run again. They report a fault of the database.
      this.reset()
    }
  }

  /** The tables that a statement writes, or for one that only reads, those that it reads. */
  private findTables(text: string, writes: boolean): ReadonlyArray<string> {
    const found = this.opened.get(text)
    if (found !== undefined) return found
    const byRootPage = (this.tablesByRootPage ??= readRootPages(this.db()))
    // A statement may begin with semicolons and comments, but EXPLAIN allows no semicolon after it.
    const program = this.db().prepare(`EXPLAIN ${text.slice(Rules.mask(text).search(/[^\s;]/))}`)
    const tables = program.all().flatMap(({ opcode, p1, p2 }) => {
      if (opcode === (writes ? "VUpdate" : "VOpen")) return virtualTables
      if (opcode === "Clear") return byRootPage.get(p1) ?? []
      const isOpen = writes ? opcode === "OpenWrite" : opcode === "OpenRead" || opcode === "ReopenIdx"
      return isOpen ? (byRootPage.get(p2) ?? []) : []
    })
    this.opened.set(text, Array.from(new Set(tables)))
    // FTS5 reads its content table with statements of its own.
    if (!writes && tables.includes(virtualTables)) {
      const content = Catalog.listContentReads(this.db()).flatMap((read) => this.findTables(read, false))
      this.opened.set(text, Array.from(new Set([...tables, ...content])))
    }
    return this.opened.get(text)!
  }
}

/** The table to which each b-tree belongs, also that of an index. */
const readRootPages = (db: DatabaseSync): ReadonlyMap<unknown, string> => {
  const shadows = Catalog.tablesOf(db).flatMap(({ name, type }) => (type === "shadow" ? name : []))
  return new Map(
    db
      .prepare("SELECT rootpage, tbl_name FROM sqlite_schema WHERE rootpage > 0")
      .all()
      .map(({ rootpage, tbl_name: name }) => [
        rootpage,
        shadows.includes(String(name)) ? virtualTables : String(name).toLowerCase()
      ])
  )
}
