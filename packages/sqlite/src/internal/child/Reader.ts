/**
 * The child process's connection for slow queries. It is read-only, and sees one commit of the database while
 * the node keeps writing.
 *
 * For each query, the node (`files/ChildRuns`) calls `open`, then `compute` for each slow statement, and then
 * `close`. The query's handler stays in the node. If a function here throws, `main.ts` sends the error to the
 * node.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Functions from "../sql/Functions.ts"
import * as Recursion from "../sql/Recursion.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import { stopwatch } from "../sql/Stopwatch.ts"
import * as Values from "../sql/Values.ts"
import * as SpaceGuard from "./SpaceGuard.ts"

/**
 * Identifies the commit that a connection sees. Each commit stores a record of its position in the log (see
 * `files/Position`), and the checksum of that record serves as the id. The node compares the ids to check
 * that its own connections see the same state as this one.
 */
export const readCommitId = (db: DatabaseSync): unknown =>
  db.prepare("SELECT checksum FROM raft_position").get()?.["checksum"]

/** The connection of the current query, between `open` and `close`. */
let db: DatabaseSync | undefined

/**
 * Begins a read transaction on the last commit, and returns that commit's id. Each query gets a new
 * connection, because a connection that was kept would go on reading the old file after the node has
 * installed a snapshot from its leader.
 */
export const open = (request: {
  readonly path: string
  /** The time that SQL's 'now' has throughout the query. */
  readonly nowMillis: number
  /** Until `close`, `SpaceGuard` kills this process if the disk has fewer free blocks than this. */
  readonly floorBlocks: number
}): unknown => {
  const { floorBlocks, nowMillis, path } = request
  close()
  SpaceGuard.watch(path, floorBlocks)
  db = new (Sqlite.load().DatabaseSync)(path, { readOnly: true, timeout: 1000 })
  // A statement must give the same result here as on the node's own connection. So it gets the same limits on
  // values and recursions, and the same replacements for SQLite's time functions.
  db.limits.length = Functions.maxValueBytes
  Functions.replace(db, {
    entry: undefined,
    query: { nowMillis: () => nowMillis },
    draws: 0,
    stored: new Set()
  })
  Recursion.install(db)
  // Large sorts spill into the database's directory, whose disk `SpaceGuard` watches. The cache has 16 MiB.
  db.exec(`${Sqlite.spillBeside(path)}; PRAGMA cache_size = -16384; BEGIN`)
  // This first read fixes the commit that the transaction sees.
  return readCommitId(db)
}

/**
 * Runs a statement, and returns its rows, or only the first one, together with its duration.
 *
 * The statement is not checked here, so the node must have checked it against `sql/Rules`. A read-only
 * connection is not enough protection, because it still allows `VACUUM INTO` and `ATTACH`.
 */
export const compute = (request: {
  readonly text: string
  readonly values: ReadonlyArray<SQLInputValue>
  readonly isFirstOnly: boolean
}) => {
  const beganMillis = stopwatch.now()
  const statement = db!.prepare(request.text, { readBigInts: true, returnArrays: true })
  // An empty blob arrives from the node without any memory behind it, and SQLite would bind it as NULL.
  // `toInput` replaces it with one that is bound as a blob.
  const values = request.values.map((value, at) =>
    value instanceof Uint8Array ? Values.toInput(value, at) : value
  )
  const rows = Values.fetchRows(statement, values, request.isFirstOnly)
  return { rows, tookMillis: stopwatch.now() - beganMillis }
}

export const close = (): void => {
  SpaceGuard.stop()
  db?.close()
  db = undefined
}
