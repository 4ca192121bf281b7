/**
 * The transaction of a connection, which stays open over many commands, and its two savepoints.
 *
 * The leader evaluates commands (runs their handlers) in batches, and then undoes their writes. The savepoint
 * `batch` undoes a whole batch. Within it, the savepoint `command` undoes a single command that has failed.
 * An evaluation opens neither before a statement writes.
 */
import type { DatabaseSync } from "node:sqlite"
import * as FullText from "./FullText.ts"

export type Transaction = ReturnType<typeof make>

export const make = (db: DatabaseSync) => {
  /**
   * Prepares a statement, and returns a function that runs it and returns its first value, if it has one.
   */
  const prepare = (text: string) => {
    const statement = db.prepare(text, { returnArrays: true })
    return () => (statement.get() as ReadonlyArray<unknown> | undefined)?.[0]
  }
  const beginImmediate = prepare("BEGIN IMMEDIATE")
  const commit = prepare("COMMIT")
  const rollback = prepare("ROLLBACK")
  const countPages = prepare("PRAGMA page_count")
  const countFreePages = prepare("PRAGMA freelist_count")
  const pageBytes = Number(prepare("PRAGMA page_size")())
  /** For `lastChanges`. Without bigints, `run` would throw whenever the last inserted rowid is above 2^53. */
  const noOp = db.prepare("SELECT 1", { readBigInts: true })

  const begin = (): void => {
    if (!db.isTransaction) beginImmediate()
  }

  const makeSavepoint = (name: string) => {
    const save = prepare(`SAVEPOINT ${name}`)
    const release = prepare(`RELEASE ${name}`)
    const undo = prepare(`ROLLBACK TO ${name}`)
    /**
     * Whether the latest opening of this savepoint also began the transaction, which then contains nothing
     * else.
     */
    let hasBegunTransaction = false
    const savepoint = {
      isOpen: false,
      /** Whether an option of an FTS5 table may have been set since it was opened. */
      mayHaveSetOption: false,
      /**
       * Opens the savepoint unless it is open. `maySetOption` says whether the statement that is about to run
       * may set an option of an FTS5 table.
       */
      open: (maySetOption: boolean): void => {
        savepoint.mayHaveSetOption ||= maySetOption
        if (savepoint.isOpen) return
        hasBegunTransaction = !db.isTransaction
        begin()
        save()
        savepoint.isOpen = true
      },
      /** Keeps or undoes what was written since the savepoint was opened. Does nothing if it is not open. */
      close: (isKept: boolean): void => {
        if (!savepoint.isOpen) return
        // FTS5 would remember an option although it is rolled back. This call prevents that, and must come
        // before the rollback.
        if (!isKept && savepoint.mayHaveSetOption) FullText.forgetOptionsOnRollback(db)
        savepoint.isOpen = false
        savepoint.mayHaveSetOption = false
        if (!isKept) undo()
        // If the transaction is now empty, end it. An evaluation is not always followed by a log entry, so
        // there may be no commit, and the empty transaction would keep the write lock.
        if (!isKept && hasBegunTransaction) rollback()
        else release()
      }
    }
    return savepoint
  }

  return {
    batch: makeSavepoint("batch"),
    command: makeSavepoint("command"),
    begin,
    commit: (): void => {
      if (db.isTransaction) commit()
    },
    /**
     * Whether the database is a file, which always has a WAL. A file may be committed only together with its
     * position in the log, whereas an in-memory database may be committed at any time.
     */
    isFile: prepare("PRAGMA journal_mode")() === "wal",
    /** The size of the database without its free pages. */
    usedBytes: (): number => (Number(countPages()) - Number(countFreePages())) * pageBytes,
    /**
     * The number of rows that the latest writing statement has changed. `node:sqlite` reports that only in
     * the result of `run`, so this runs a statement that changes nothing.
     */
    lastChanges: (): number => Number(noOp.run().changes)
  }
}
