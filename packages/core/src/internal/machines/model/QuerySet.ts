/**
 * The protocol of a _query set_: a group of one caller's live queries whose answers change together, so that
 * they always come from the same state. A web page has one set, and so never shows a mix of older and newer
 * answers.
 *
 * The subscriber sends a {@link SetChange} to add or remove a query, and receives a {@link Transition} when
 * answers have changed. `live/QuerySets.ts` computes the transitions in the node, and
 * `live/QuerySetSender.ts` sends them to a remote client.
 */
import type { SpecificReason } from "../../../RaftError.ts"

/**
 * The most idempotency keys that a set watches. Beyond that, the oldest watch is dropped. The limit is needed
 * because the key of a refused command is never stored, so its watch would never end.
 */
export const maxWatchedKeys = 128

/** A change to a set. The subscriber chooses the id of each query, and must not reuse it. */
export type SetChange =
  | { readonly _tag: "Add"; readonly id: number; readonly query: Uint8Array }
  | { readonly _tag: "Remove"; readonly id: number }
  /**
   * Watches the idempotency key of a pending command, until a transition reports it in `includedKeys`. That
   * tells the subscriber from when on the answers reflect its command. Only the latest {@link maxWatchedKeys}
   * keys are watched.
   */
  | { readonly _tag: "WatchKey"; readonly key: string }

export interface QueryFailure {
  readonly reason: SpecificReason
  /**
   * Whether the query has been removed from the set, as it is after an exception or when it exceeds a limit.
   * `false` if its `allow` rule or its handler has denied the caller: the denial depends on the state, so a
   * later state may bring an answer.
   */
  readonly hasEnded: boolean
}

/**
 * The encoded answer of a query, or the reason why it has none. An error that the query declares counts as an
 * answer.
 */
export type QueryResult = Uint8Array | QueryFailure

/**
 * What has changed in a set since the previous transition. Once its results are merged into the earlier ones,
 * they all describe the state machine after the same log entry.
 */
export interface Transition {
  /**
   * The index of that entry, which never decreases within one log. Until the first read of the set is
   * confirmed, it is `OpenOptions.after`.
   */
  readonly index: number
  /**
   * The new results, by the ids of their queries. A newly added query has no result until the node has
   * confirmed that its state is recent enough for the read.
   */
  readonly results: ReadonlyMap<number, QueryResult>
  /** The watched keys whose commands have been applied. Each watch is reported once. */
  readonly includedKeys: ReadonlyArray<string>
  /**
   * Whether the set had to wait for its turn because one of its queries is slow. Slow live queries share a
   * limited part of the node's time (see `live/TimeBudget.ts`).
   */
  readonly isSlow: boolean
}

export interface OpenOptions {
  /**
   * The index of the latest state that the subscriber has seen, at any node. It keeps a subscriber that has
   * moved to another node from being shown an older state.
   */
  readonly after: number
  /** Called when a new, empty set has been opened, with the function that changes it. */
  readonly onOpen: (sendChange: (change: SetChange) => void) => void
}
