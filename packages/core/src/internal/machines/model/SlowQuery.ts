/**
 * How a SQL machine moves a slow query off the event loop.
 *
 * 1. A query first runs synchronously, like any other. If it would block the event loop, the database
 *    abandons that run by throwing {@link SlowQuery}.
 * 2. The code that ran the query catches the error, and passes it to `database/SlowQueries.ts`.
 * 3. That module calls the error's `finish` with a {@link QueryHost}. The database then runs the query again,
 *    as often as it needs to, and on a snapshot of its choice.
 *
 * See docs/decisions/slow-sql.md.
 */
import type * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { SpecificReason } from "../../../RaftError.ts"
import type { CountRefusals } from "../../raft/trace/Refusals.ts"

/** What the node offers the database for finishing one slow query, whose answer is an `A`. */
export interface QueryHost<A> {
  /** Runs the query on `state`: checks the caller's access, and then calls the handler. */
  readonly ask: (state: unknown) => Exit.Exit<A, SpecificReason>
  /**
   * Runs `work` in the time slices that all reads share, so that it leaves the event loop time for other
   * work.
   */
  readonly inTimeSlice: <B>(work: () => B) => Effect.Effect<B, SpecificReason>
  /**
   * Commits the database's open transaction if necessary, so that another connection can see at least the
   * state that the first run saw. Returns `false` if the node cannot commit at the moment.
   */
  readonly commit: Effect.Effect<boolean>
  /**
   * Commits even if nothing has changed, so that the database's `afterCommit` hook runs. That hook
   * checkpoints SQLite's write-ahead log, which would otherwise stay large on an idle node. It stops waiting
   * for the commit after a short time.
   */
  readonly commitAgain: Effect.Effect<void>
  /** Tells the node's metrics and log that the query was refused because of overload. */
  readonly countRefusals: CountRefusals
}

/** Computes the answer of a query whose first run was abandoned. */
export type FinishQuery = <A>(host: QueryHost<A>) => Effect.Effect<A, SpecificReason>

/**
 * Thrown to abandon a run of a query that would block the event loop. It is not a failure, since `finish`
 * goes on to compute the answer. A live query never throws it.
 */
export class SlowQuery extends Error {
  readonly finish: FinishQuery

  constructor(finish: FinishQuery) {
    super("the query continues off the event loop")
    this.finish = finish
  }
}
