/**
 * Chooses the index and the term with which a log continues after a restore (`Restore`) or a forced recovery
 * (`Recover`).
 *
 * Applications hand out indexes and terms as revisions, lease ids and fencing tokens. So the new cluster must
 * start above everything that an earlier cluster has issued. The log cannot tell how far that is: the lost
 * cluster went on after the backup, and the same backup may have been restored before. A fixed gap would make
 * both restores issue the same numbers.
 *
 * So the index is derived from the wall clock. It grows by 100,000 per second, and stays ahead of every
 * cluster that averages fewer entries than that.
 */
import { LogIndex, Term } from "@effect-raft/core/LogEntry"

// A faster rate or an earlier epoch would make the indexes longer. Lua clients of etcd, such as APISIX, keep
// only 14 digits of a revision, and silently skip changes if it has more. With these values, an index has at
// most 14 digits until 2057.
const epochMillis = Date.UTC(2026, 0, 1)
const indexesPerMilli = 100

/** Terms are derived from the index, and so grow by 100 per second. */
const indexesPerTerm = 1000

/** How many indexes are skipped if the clock is not used, or if its index is not above the log's. */
const fixedGap = 1_000_000_000

/** The index after which a log that ends at `lastIndex` continues, if the clock is not used. */
export const skipFrom = (lastIndex: number): LogIndex => LogIndex.make(lastIndex + fixedGap)

/**
 * The index after which a log that ends at `lastIndex` continues. `wallMillis` is the time of the restore or
 * recovery.
 *
 * The timestamps in the log are ignored, even if they are later than `wallMillis`. They are the same for
 * every restore of one backup, so those restores would all continue at the same index.
 */
export const indexAfter = (lastIndex: number, wallMillis: number): LogIndex => {
  const clockIndex = Math.floor(wallMillis - epochMillis) * indexesPerMilli
  return clockIndex > lastIndex ? LogIndex.make(clockIndex) : skipFrom(lastIndex)
}

/**
 * The term of a log that continues after `index`. It is always above `currentTerm`, the last term of the old
 * log, so no entry of that log has it.
 */
export const termAt = (index: number, currentTerm: Term): Term =>
  Term.make(Math.max(Math.floor(index / indexesPerTerm), currentTerm + 1))
