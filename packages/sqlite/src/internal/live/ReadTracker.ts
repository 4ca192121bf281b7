/**
 * Tells a live query when a command has written something that it has read.
 *
 * A query is filed under topics: a whole table, or one key in a column. A replayed write looks up the topics
 * of its tables and rows, so its cost does not depend on the other queries, and nothing of it is kept. A
 * machine without subscribers explains no statement.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Values from "../sql/Values.ts"
import type { Write } from "../sql/Writes.ts"
import * as Analysis from "./Analysis.ts"
import type * as Keys from "./Keys.ts"

/** With more topics than this, a query depends on the whole of each table that it goes on to read. */
export const maxTopics = 1_000

/** After so many rows of one command, each further row counts as a write of its whole table. */
export const maxReportedRows = 10_000

const wholeTable = (table: number) => `${table}`
const anyKey = (table: number) => `${table}:`
const anyKeyIn = (table: number, column: number) => `${table}:${column}`
const oneKey = (table: number, column: number, key: string) => `${table}:${column}:${key}`

interface Watcher {
  readonly topics: ReadonlyArray<string>
  readonly onChange: () => void
}

export class ReadTracker implements Keys.Listener {
  /** The topics of the running live query; `undefined` if none is running. */
  reads: Set<string> | undefined
  readonly capture: Keys.Capture = { listener: undefined, rows: 0, checksum: 0 }
  private readonly db: () => DatabaseSync
  private readonly watchers = new Set<Watcher>()
  private readonly byTopic = new Map<string, Set<Watcher>>()
  private analysis: Analysis.Analysis | undefined
  private reportedRows = 0

  constructor(db: () => DatabaseSync) {
    this.db = db
  }

  /** See `trackReads` of a `Structure`. */
  track(run: () => void, onChange: () => void): () => void {
    const reads = (this.reads = new Set<string>())
    try {
      run()
    } finally {
      this.reads = undefined
    }
    const watcher = { topics: Array.from(reads), onChange }
    this.watchers.add(watcher)
    for (const topic of reads)
      this.byTopic.set(topic, (this.byTopic.get(topic) ?? new Set<Watcher>()).add(watcher))
    return () => this.remove(watcher)
  }

  /** A statement that only reads is about to run. */
  onRead(text: string, values: ReadonlyArray<unknown>): void {
    const { reads } = this
    if (reads === undefined) return
    const { readsOf, toSearchKeys } = (this.analysis ??= Analysis.make(this.db()))
    const inputs = values.map(Values.toInput)
    for (const { key, table } of readsOf(text)) {
      if (key === undefined || reads.size + key.sources.length > maxTopics) {
        reads.add(wholeTable(table.id))
        continue
      }
      reads.add(anyKey(table.id)).add(anyKeyIn(table.id, key.column))
      for (const source of key.sources)
        for (const each of toSearchKeys("literal" in source ? source.literal : inputs[source.placeholder]!))
          reads.add(oneKey(table.id, key.column, each))
    }
  }

  /**
   * The statements of a committed command are about to run. The caller removes the listener of `capture`
   * after them.
   */
  beforeReplay(writes: ReadonlyArray<Write>): void {
    if (this.watchers.size === 0) return
    this.reportedRows = 0
    this.capture.listener = this
    try {
      const { writesOf } = (this.analysis ??= Analysis.make(this.db()))
      for (const { text, violation } of writes)
        for (const { table, unreported } of writesOf(text)) {
          this.notify(wholeTable(table.id))
          // FAIL keeps what a statement has written, and may end it between a row and its trigger.
          if (violation !== 0) this.notify(anyKey(table.id))
          for (const column of unreported) this.notify(anyKeyIn(table.id, column))
        }
    } catch {
      // It is unknown what is written, so all queries run again. They report a fault of the database.
      this.reset()
    }
  }

  onRow(table: number): boolean {
    if (!this.byTopic.has(anyKey(table))) return false
    if (++this.reportedRows > maxReportedRows) this.notify(anyKey(table))
    return true
  }

  onKey(table: number, column: number, key: string): void {
    this.notify(oneKey(table, column, key))
  }

  /** Keeps the cache within the bounds of that of the prepared statements. */
  forgetStatements(): void {
    this.analysis?.forgetStatements()
  }

  /** The connection or the schema has changed, so everything counts as written. */
  reset(): void {
    this.analysis = undefined
    this.notifyAll(this.watchers)
  }

  private notify(topic: string): void {
    const watchers = this.byTopic.get(topic)
    if (watchers !== undefined) this.notifyAll(watchers)
  }

  private notifyAll(watchers: ReadonlySet<Watcher>): void {
    for (const watcher of watchers) {
      this.remove(watcher)
      watcher.onChange()
    }
  }

  private remove(watcher: Watcher): void {
    if (!this.watchers.delete(watcher)) return
    for (const topic of watcher.topics) {
      const watchers = this.byTopic.get(topic)!
      watchers.delete(watcher)
      if (watchers.size === 0) this.byTopic.delete(topic)
    }
  }
}
