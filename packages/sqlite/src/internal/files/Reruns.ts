/** What `SlowQueries`, `Trials` and `ChildRuns` all need in order to run a slow query again. */
import type { QueryHost } from "@effect-raft/core/unstable"
import type { Database } from "../sql/Database.ts"
import type { QueryRuns } from "../sql/QueryRuns.ts"
import type { Readers } from "./Wal.ts"

export interface Context {
  /** The connection that applies the commands. */
  readonly main: Database
  /** Returns the file that `main` uses now. It changes when a snapshot from the leader is installed. */
  readonly currentFile: () => { readonly path: string; readonly readers: Readers }
  /** The monotonic time of Effect's `Clock`. Never compare it with a reading of the `stopwatch`. */
  readonly nowMillis: () => number
}

/**
 * Runs the query's `allow` rule and its handler once, on `database`. `runs` decides what happens at a slow
 * statement. If it abandons the run there, it has that statement in `pending`, and the result is no answer.
 */
export const runOn = <A>(host: QueryHost<A>, database: Database, runs: QueryRuns) => {
  database.earlierRuns = runs
  const answer = host.ask(database)
  database.earlierRuns = undefined
  return answer
}
