/**
 * Indexes of log entries (paper, section 5.3). The first entry has index 1. Index 0 means "before the first
 * entry".
 */
import * as Schema from "effect/Schema"

/**
 * A natural number; 0 means "before the first entry".
 *
 * @since 0.1.0
 * @category models
 */
export const LogIndex = Schema.Natural.pipe(Schema.brand("effect-raft/LogIndex"))
export type LogIndex = typeof LogIndex.Type

/** The index before the first entry. */
export const zero: LogIndex = 0 as LogIndex

/**
 * The index `count` entries after `index`. `count` may be negative.
 *
 * @since 0.1.0
 * @category functions
 */
export const plus = (index: LogIndex, count: number): LogIndex => (index + count) as LogIndex

export const min = (a: LogIndex, b: LogIndex): LogIndex => (a < b ? a : b)

export const max = (a: LogIndex, b: LogIndex): LogIndex => (a > b ? a : b)
