/**
 * A read-only connection on one commit of a database. The child process computes the slow statements of a
 * query with it.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Functions from "../sql/Functions.ts"
import * as Recursion from "../sql/Recursion.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import { stopwatch } from "../sql/Stopwatch.ts"
import * as Values from "../sql/Values.ts"
import * as SpaceGuard from "./SpaceGuard.ts"

/** Identifies the commit that a connection sees. Each commit stores a new position (see `files/Position`). */
export const readCommitId = (db: DatabaseSync): unknown =>
  db.prepare("SELECT checksum FROM raft_position").get()?.["checksum"]

let db: DatabaseSync | undefined

/**
 * Begins to read the last commit, and returns its id. Each query gets a new connection: a kept one would go
 * on reading a file that a leader's snapshot has replaced.
 */
export const open = (request: {
  readonly path: string
  readonly nowMillis: number
  /** The process ends if less disk space than this is free before `close`. */
  readonly floorBytes: number
}): unknown => {
  const { floorBytes, nowMillis, path } = request
  close()
  SpaceGuard.watch(path, floorBytes)
  db = new (Sqlite.load().DatabaseSync)(path, { readOnly: true, timeout: 1000 })
  db.limits.length = Functions.maxValueBytes
  Functions.replace(db, {
    entry: undefined,
    query: { nowMillis: () => nowMillis },
    draws: 0,
    stored: new Set()
  })
  Recursion.install(db)
  db.exec(`${Sqlite.spillBeside(path)}; PRAGMA cache_size = -16384; BEGIN`)
  return readCommitId(db)
}

/**
 * The node has checked the statement against the `Rules`. Being read-only does not stop `VACUUM INTO` or
 * `ATTACH`.
 */
export const compute = (request: {
  readonly text: string
  readonly values: ReadonlyArray<SQLInputValue>
  readonly isFirstOnly: boolean
}) => {
  const beganMillis = stopwatch.now()
  const statement = db!.prepare(request.text, { readBigInts: true, returnArrays: true })
  // An empty blob loses its memory on the way here, and would be bound as NULL.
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
