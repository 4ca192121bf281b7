/**
 * The transaction of a connection, and its two savepoints: one for a batch that the leader evaluates, and
 * within it one for a command. Each is opened at the first write.
 */
import type { DatabaseSync } from "node:sqlite"
import * as FullText from "./FullText.ts"

export type Transaction = ReturnType<typeof make>

export const make = (db: DatabaseSync) => {
  const prepare = (text: string) => {
    const statement = db.prepare(text, { returnArrays: true })
    return () => (statement.get() as ReadonlyArray<unknown> | undefined)?.[0]
  }
  const [beginImmediate, commit] = [prepare("BEGIN IMMEDIATE"), prepare("COMMIT")]
  const rollback = prepare("ROLLBACK")
  const [pages, freePages] = [prepare("PRAGMA page_count"), prepare("PRAGMA freelist_count")]
  const pageBytes = Number(prepare("PRAGMA page_size")())
  const idle = db.prepare("SELECT 1", { readBigInts: true })

  const begin = (): void => {
    if (!db.isTransaction) beginImmediate()
  }

  const makeSavepoint = (name: string) => {
    const [save, release] = [prepare(`SAVEPOINT ${name}`), prepare(`RELEASE ${name}`)]
    const undo = prepare(`ROLLBACK TO ${name}`)
    let isOutermost = false
    const savepoint = {
      isOpen: false,
      /** Whether an option of an FTS5 table may have been set since it was opened. */
      mayHaveSetOption: false,
      open: (maySetOption: boolean): void => {
        savepoint.mayHaveSetOption ||= maySetOption
        if (savepoint.isOpen) return
        isOutermost = !db.isTransaction
        begin()
        save()
        savepoint.isOpen = true
      },
      close: (isKept: boolean): void => {
        if (!savepoint.isOpen) return
        if (!isKept && savepoint.mayHaveSetOption) FullText.forgetOptionsOnRollback(db)
        savepoint.isOpen = savepoint.mayHaveSetOption = false
        if (!isKept) undo()
        // No entry may follow an evaluation, and so no commit. An empty transaction would keep the write
        // lock.
        if (!isKept && isOutermost) rollback()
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
     * A file is committed only with a position in the log. A database in memory may be committed at any time.
     */
    isFile: prepare("PRAGMA journal_mode")() === "wal",
    usedBytes: (): number => (Number(pages()) - Number(freePages())) * pageBytes,
    /**
     * The rows that the last writing statement has changed. `node:sqlite` tells that only as the result of
     * `run`.
     */
    lastChanges: (): number => Number(idle.run().changes)
  }
}
