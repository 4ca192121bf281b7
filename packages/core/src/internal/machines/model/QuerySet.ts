/**
 * A query set is a group of live queries of one caller that change together, as those of a web page do. Its
 * subscriber sends changes to the set, and receives transitions. `live/QuerySets.ts` computes them in the
 * node.
 */
import type { SpecificReason } from "../../../RaftError.ts"

/** The key of a refused command is never used, so only newer keys end its watch. */
export const maxWatchedKeys = 128

/** The subscriber chooses the id of a query, and does not use it twice. */
export type SetChange =
  | { readonly _tag: "Add"; readonly id: number; readonly query: Uint8Array }
  | { readonly _tag: "Remove"; readonly id: number }
  /**
   * Watches the idempotency key of a pending command, until a transition reports it. Only the latest
   * {@link maxWatchedKeys} count.
   */
  | { readonly _tag: "WatchKey"; readonly key: string }

export interface QueryFailure {
  readonly reason: SpecificReason
  /**
   * `false` for a denial, which is a part of the state. After a limit or an exception, the query has left the
   * set.
   */
  readonly hasEnded: boolean
}

/** An encoded answer, which may be a declared error, or why there is none. */
export type QueryResult = Uint8Array | QueryFailure

/**
 * The step from one state of a set to the next. Together with all earlier results, it describes the machine
 * after one entry.
 */
export interface Transition {
  /** The index of that entry. It never falls. */
  readonly index: number
  /**
   * The new results, by the ids of their queries. A query that was added has none until its read is
   * confirmed.
   */
  readonly results: ReadonlyMap<number, QueryResult>
  /** The watched keys whose commands this state is the first to include. */
  readonly includedKeys: ReadonlyArray<string>
  /** The set had to wait for a slot, because one of its queries is slow. */
  readonly isSlow: boolean
}

export interface OpenOptions {
  /** The index of the latest state that the subscriber has seen, at any node. */
  readonly after: number
  /** Gets the function that changes the new set, which is empty. */
  readonly onOpen: (change: (change: SetChange) => void) => void
}
