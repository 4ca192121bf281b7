/**
 * Keeps queries out of the disk's reserve (see docs/decisions/slow-sql.md). SQLite has no limit for the
 * temporary files of sorts, so the free space is watched while a query runs: by `RowBudget` on the event
 * loop, and by `child/SpaceGuard` in the child process.
 */
import { Overloaded, QueryTooExpensive } from "@effect-raft/core/RaftError"
import { diskReserveBytes, freeBytesOf } from "@effect-raft/core/unstable"
import type { DatabaseSync } from "node:sqlite"

/** What the log may write during a query without that query being ended for it. */
const toleranceBytes = 1024 * 1024

export const readFreeBytes = (path: string): number =>
  freeBytesOf(process.getBuiltinModule("node:fs").statfsSync(path))

/**
 * The free space below which a query ends, given that at its start. Within the reserve, statements that take
 * no space still succeed, so that an operator can find out what to delete, and a command can delete it.
 */
export const toFloorBytes = (freeBytes: number): number =>
  Math.min(diskReserveBytes, freeBytes - toleranceBytes)

/**
 * With less free space the child begins no sort, because that could fill the disk between two looks of
 * `SpaceGuard`.
 */
export const leastBytesForSort = diskReserveBytes / 4

const exceeded = { bound: "diskReserveBytes", limit: diskReserveBytes } as const

/**
 * A query is not blamed for a disk that was within its reserve at the start. Another node may well answer it.
 */
export const outOfSpace = (
  freeBytesAtStart: number,
  method: { readonly method?: string } = {}
): Overloaded | QueryTooExpensive =>
  freeBytesAtStart < diskReserveBytes
    ? new Overloaded({ kind: "DiskFull", ...exceeded })
    : new QueryTooExpensive({ ...exceeded, ...method })

/**
 * Whether a statement has a sort or a temporary table, which SQLite moves into a file when it outgrows the
 * cache.
 */
export const maySpill = (db: DatabaseSync, text: string): boolean =>
  db
    .prepare(`EXPLAIN ${text}`)
    .all()
    .some(({ opcode }) => /^(SorterOpen|OpenEphemeral|OpenAutoindex)$/.test(String(opcode)))

/**
 * The most that a statement can put into its temporary files without a look at the disk: the rows of one
 * table, or those of a join, which have no bound.
 */
export type Unwatched = "Table" | "Join"

/** Addresses in a statement's program, and the cursor that the loop advances. */
interface Loop {
  readonly start: number
  readonly end: number
  readonly cursor: unknown
}

/**
 * Finds the loops of a statement's program that call none of the `watchers`. A single pass over a JSON value
 * or a temporary table is left out, because it only repeats what is in memory or was watched before.
 */
export const findUnwatched = (
  db: DatabaseSync,
  text: string,
  watchers: ReadonlyArray<string>
): Unwatched | undefined => {
  const program = db.prepare(`EXPLAIN ${text}`).all()
  const isWatch = ({ opcode, p4 }: (typeof program)[number]) =>
    opcode === "Function" && watchers.some((name) => String(p4).startsWith(`${name}(`))
  // A loop ends with a jump back to its start. One that reads a subquery row by row starts with Yield.
  const loops = program.flatMap(({ opcode, p1, p2 }, end) => {
    const [start, hasCursor] = [Number(p2), /^(Next|Prev|VNext)$/.test(String(opcode))]
    const isLoop = start <= end && (hasCursor || (opcode === "Goto" && program[start]!["opcode"] === "Yield"))
    return isLoop && !program.slice(start, end).some(isWatch)
      ? [{ start, end, cursor: hasCursor ? p1 : undefined }]
      : []
  })
  // A loop over the list of an IN finds each row once. SQLite keeps such a list in a temporary index.
  const isList = ({ cursor }: Loop) =>
    program.some(({ opcode, p1, p4 }) => opcode === "OpenEphemeral" && p1 === cursor && p4 !== null)
  // A subquery that does not depend on the outer row is skipped by Once.
  const repeats = (outer: Loop, { end, start }: Loop) =>
    outer.start < start &&
    end < outer.end &&
    !program.slice(outer.start, start).some(({ opcode, p2 }) => opcode === "Once" && Number(p2) > end)
  if (loops.some((outer) => !isList(outer) && loops.some((inner) => repeats(outer, inner)))) return "Join"
  const tables = program.filter(({ opcode }) => opcode === "OpenRead" || opcode === "ReopenIdx")
  const readsTable = (loop: Loop) => tables.some(({ p1 }) => p1 === loop.cursor)
  return loops.some(readsTable) ? "Table" : undefined
}

/**
 * Whether a statement could take the reserve unnoticed on the event loop. A sort may write its rows twice, to
 * merge them.
 */
export const needsGuard = (unwatched: Unwatched, path: string, usedBytes: number): boolean =>
  unwatched === "Join" || readFreeBytes(path) - 2 * usedBytes < diskReserveBytes
