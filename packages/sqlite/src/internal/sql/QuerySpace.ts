/**
 * Keeps queries from using up the _disk reserve_, the free space that is set aside for the log (see
 * docs/decisions/slow-sql.md).
 *
 * When a sort or a temporary table outgrows SQLite's cache, it _spills_ into a temporary file, and SQLite has
 * no limit on the size of those files. So the free space is watched while a query runs, and the query fails
 * if too little is left. In the child process, a thread does the watching (`child/SpaceGuard`). On the event
 * loop, `RowBudget` does it, in a SQL function that `Metering` adds to the statement. Not every loop of a
 * statement calls that function, so `findUnwatched` looks for loops that could spill unnoticed.
 */
import { Overloaded, QueryTooExpensive } from "@effect-raft/core/RaftError"
import { diskReserveBytes, type DiskSpace, toDiskSpace } from "@effect-raft/core/unstable"
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"

/**
 * A query that starts in or just above the reserve ends only when the free space has fallen by this much. The
 * log also grows while a query runs, and that alone should not end the query.
 */
const toleranceBytes = 1024 * 1024

export const readSpace = (path: string): DiskSpace =>
  toDiskSpace(process.getBuiltinModule("node:fs").statfsSync(path))

/**
 * The free space below which a query must end, given the free space at its start. Usually that is the size of
 * the reserve. If the disk is already fuller, statements that take no space still succeed, so that an
 * operator can find out what to delete, and a command can delete it.
 */
export const toFloorBytes = (freeBytes: number): number =>
  Math.min(diskReserveBytes, freeBytes - toleranceBytes)

/**
 * With less free space than this, the child process begins no statement that may spill, because it could fill
 * the disk between two checks of `SpaceGuard`.
 */
export const leastBytesForSort = diskReserveBytes / 4

const exceeded = { bound: "diskReserveBytes", limit: diskReserveBytes } as const

/**
 * The error for a query that has run out of space. If the disk was already using its reserve at the start,
 * the query is not to blame, and another node may well answer it. It then gets `Overloaded`, which its caller
 * may retry.
 */
export const outOfSpace = (
  freeBytesAtStart: number,
  method: { readonly method?: string } = {}
): Overloaded | QueryTooExpensive =>
  freeBytesAtStart < diskReserveBytes
    ? new Overloaded({ kind: "DiskFull", ...exceeded })
    : new QueryTooExpensive({ ...exceeded, ...method })

/** Whether a statement has a sort, a temporary table or a temporary index, any of which may spill. */
export const maySpill = (db: DatabaseSync, text: string): boolean =>
  db
    .prepare(`EXPLAIN ${text}`)
    .all()
    .some(({ opcode }) => /^(SorterOpen|OpenEphemeral|OpenAutoindex)$/.test(String(opcode)))

/**
 * The most that a statement can spill without a check of the free space: the rows of one table, or those of a
 * join, whose size has no bound.
 */
export type Unwatched = "Table" | "Join"

/**
 * The bytecode of a statement, as EXPLAIN returns it (see https://sqlite.org/opcode.html). The index of an
 * instruction is its address. In the instructions that matter here, the operand `p1` is a cursor, and `p2` is
 * the target of a jump.
 */
type Program = ReadonlyArray<Readonly<Record<string, SQLOutputValue>>>

interface Loop {
  /** The address of its first instruction. */
  readonly start: number
  /** The address of the jump back to `start`. */
  readonly end: number
  /** The cursor that it advances, or `undefined` if it reads a subquery row by row. */
  readonly cursor: unknown
}

/**
 * Finds out how much a statement can spill in loops that call none of the `watchers`, the SQL functions that
 * check the free space.
 *
 * Returns `undefined` if there is no such loop, or if each is only a single pass over a JSON value or a
 * temporary table. Such a pass only repeats what is already in memory, or was watched when it was written.
 */
export const findUnwatched = (
  db: DatabaseSync,
  text: string,
  watchers: ReadonlyArray<string>
): Unwatched | undefined => {
  const program: Program = db.prepare(`EXPLAIN ${text}`).all()
  const unwatchedLoops = findLoops(program).filter((loop) => !callsAnyOf(program, loop, watchers))
  // A loop over the list of an IN does not make a join, because the loop inside it finds each row only once.
  const hasJoin = unwatchedLoops.some(
    (outer) =>
      !readsInList(program, outer) && unwatchedLoops.some((inner) => runsForEachRow(program, outer, inner))
  )
  if (hasJoin) return "Join"
  return unwatchedLoops.some((loop) => readsTable(program, loop)) ? "Table" : undefined
}

/**
 * A loop ends with a jump backwards. That is either an instruction that advances a cursor, or, in a loop that
 * reads a subquery row by row, a `Goto` to a `Yield`.
 */
const findLoops = (program: Program): ReadonlyArray<Loop> =>
  program.flatMap(({ opcode, p1, p2 }, end): ReadonlyArray<Loop> => {
    const start = Number(p2)
    if (start > end) return []
    if (/^(Next|Prev|VNext)$/.test(String(opcode))) return [{ start, end, cursor: p1 }]
    if (opcode === "Goto" && program[start]!["opcode"] === "Yield") return [{ start, end, cursor: undefined }]
    return []
  })

/** For a call of a function, `p4` has its name and its number of arguments, as in "abs(1)". */
const callsAnyOf = (program: Program, { end, start }: Loop, names: ReadonlyArray<string>): boolean =>
  program
    .slice(start, end)
    .some(
      ({ opcode, p4 }) => opcode === "Function" && names.some((name) => String(p4).startsWith(`${name}(`))
    )

/**
 * SQLite keeps the list of an IN in a temporary index. Unlike a temporary table, an index has its key in
 * `p4`.
 */
const readsInList = (program: Program, { cursor }: Loop): boolean =>
  program.some(({ opcode, p1, p4 }) => opcode === "OpenEphemeral" && p1 === cursor && p4 !== null)

/**
 * Whether `inner` runs again for each row of `outer`. A nested subquery that does not depend on the outer row
 * runs only the first time. After that, the instruction `Once` jumps over it.
 */
const runsForEachRow = (program: Program, outer: Loop, inner: Loop): boolean => {
  const isNested = outer.start < inner.start && inner.end < outer.end
  if (!isNested) return false
  const beforeInner = program.slice(outer.start, inner.start)
  return !beforeInner.some(({ opcode, p2 }) => opcode === "Once" && Number(p2) > inner.end)
}

/**
 * Whether the loop's cursor is on a table or an index of the database, and not on a temporary or virtual one.
 */
const readsTable = (program: Program, { cursor }: Loop): boolean =>
  program.some(({ opcode, p1 }) => (opcode === "OpenRead" || opcode === "ReopenIdx") && p1 === cursor)

/**
 * Whether a statement with unwatched loops could use up the reserve if it ran on the event loop. A join
 * always could. The rows of one table are no larger than the database, `usedBytes`, but a sort may write them
 * twice in order to merge them.
 */
export const mayUseUpReserve = (unwatched: Unwatched, path: string, usedBytes: number): boolean =>
  unwatched === "Join" || readSpace(path).freeBytes - 2 * usedBytes < diskReserveBytes
