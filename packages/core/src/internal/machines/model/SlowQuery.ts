/**
 * How a database takes a query off the event loop. The query's handler throws {@link SlowQuery}, and whoever
 * has asked passes that to `database/SlowQueries`. The database then runs the query again, as often and on
 * whatever snapshot it needs.
 */
import type * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { SpecificReason } from "../../../RaftError.ts"
import type { CountRefusals } from "../../raft/trace/Refusals.ts"

/** What the node does for one slow query, whose answer is an `A`. */
export interface QueryHost<A> {
  /** Checks the caller's access, and runs the handler, both on this state. */
  readonly ask: (state: unknown) => Exit.Exit<A, SpecificReason>
  /** Runs `work` in the time slices that all reads share. */
  readonly inTimeSlice: <B>(work: () => B) => Effect.Effect<B, SpecificReason>
  /**
   * Has the files commit all that the first run could see. `false` if the node cannot commit at the moment.
   */
  readonly commit: Effect.Effect<boolean>
  /**
   * Has the files commit even if nothing has changed, so that their `afterCommit` runs. It gives up after a
   * short time.
   */
  readonly commitAgain: Effect.Effect<void>
  /** Tells the node's metrics and log that the query was refused because of overload. */
  readonly countRefusals: CountRefusals
}

export type FinishQuery = <A>(host: QueryHost<A>) => Effect.Effect<A, SpecificReason>

/** A run of a query was abandoned, because it would block the event loop. A live query never throws it. */
export class SlowQuery extends Error {
  readonly finish: FinishQuery

  constructor(finish: FinishQuery) {
    super("the query continues off the event loop")
    this.finish = finish
  }
}
