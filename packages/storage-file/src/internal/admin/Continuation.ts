/**
 * Where a log continues after a restore or a recovery.
 *
 * Indexes and terms are handed out as revisions, lease ids and fencing tokens, so the new cluster must start
 * above all that any earlier one has issued, also an earlier restore of the same backup. Only the clock knows
 * of that one. So the index is derived from the time, and stays ahead of every cluster that averages fewer
 * than 100,000 entries per second.
 *
 * A faster rate or an earlier epoch would need more digits. Lua clients of etcd, such as APISIX, keep 14, and
 * silently skip changes beyond that. These indexes have at most 14 until 2057.
 */
import { LogIndex, Term } from "@effect-raft/core/LogEntry"

const epochMillis = Date.UTC(2026, 0, 1)
const indexesPerMilli = 100

/** The number of indexes that are skipped if the clock is behind the log, or is not used. */
const gap = 1_000_000_000

/** The index after which a log continues without a clock. */
export const skipFrom = (lastIndex: number): LogIndex => LogIndex.make(lastIndex + gap)

/**
 * The index after which a log continues. `wallMillis` is the time of the restore or recovery. The log's time
 * does not count: if it is ahead, every restore of one backup would continue at the same index.
 */
export const indexAfter = (lastIndex: number, wallMillis: number): LogIndex => {
  const index = Math.floor(wallMillis - epochMillis) * indexesPerMilli
  return index > lastIndex ? LogIndex.make(index) : skipFrom(lastIndex)
}

/** The term of a log that continues after `index`. It is after `currentTerm`, so no other entry has it. */
export const termAt = (index: number, currentTerm: Term): Term =>
  Term.make(Math.max(Math.floor(index / 1000), currentTerm + 1))
