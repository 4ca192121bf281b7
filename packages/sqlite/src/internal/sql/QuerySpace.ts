/**
 * Keeps queries out of the disk's reserve (see docs/decisions/slow-sql.md). SQLite has no limit for the temporary files of sorts, so
 * the free space is watched while a query runs: by `RowBudget` on the event loop, and by `child/SpaceGuard` in the child process.
 */
import { QueryTooExpensive } from "@effect-raft/core/RaftError"
import { diskReserveBytes, freeBytesOf } from "@effect-raft/core/unstable"
import type { DatabaseSync } from "node:sqlite"

/** What the log may write during a query without that query being ended for it. */
const toleranceBytes = 1024 * 1024

export const readFreeBytes = (path: string): number =>
  freeBytesOf(process.getBuiltinModule("node:fs").statfsSync(path))

/**
 * The free space below which a query ends, given that at its start. Within the reserve, queries that take no space are still
 * answered, so that an operator can find out what to delete. That ends at half of it, because a sort writes 16 MiB at once.
 */
export const toFloorBytes = (freeBytes: number): number =>
  Math.max(diskReserveBytes / 2, Math.min(diskReserveBytes, freeBytes - toleranceBytes))

export const outOfSpace = (method: { readonly method?: string } = {}): QueryTooExpensive =>
  new QueryTooExpensive({ bound: "diskReserveBytes", limit: diskReserveBytes, ...method })

/** Whether a statement has a sort or a temporary table, which SQLite moves into a file when it outgrows the cache. */
export const maySpill = (db: DatabaseSync, text: string): boolean =>
  db
    .prepare(`EXPLAIN ${text}`)
    .all()
    .some(({ opcode }) => /^(SorterOpen|OpenEphemeral|OpenAutoindex)$/.test(String(opcode)))
