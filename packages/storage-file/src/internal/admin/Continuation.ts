/**
 * Where a log continues after a restore or a recovery.
 *
 * Indexes and terms are handed out as revisions, lease ids and fencing tokens, so the new cluster must start above all
 * that any earlier one has issued, also an earlier restore of the same backup. Only the clock knows of that one. So the
 * index is the time in microseconds, and the term the time in milliseconds: no cluster uses them up as fast.
 */
import { LogIndex, Term } from "@effect-raft/core/LogEntry"

/** A backup may have indexes up to 2^52, about 4.5e15. The rest is for the entries of the new cluster. */
export const maxIndex = 4e15

/** The number of indexes that are skipped if the clock is behind the log. */
const fallbackGap = 1_000_000_000

/** The index after which a log continues by default. `nowMillis` is the wall clock. */
export const indexAfter = (
  { lastIndex, lastTimestampMillis }: { readonly lastIndex: number; readonly lastTimestampMillis: number },
  nowMillis: number
): LogIndex => {
  const micros = Math.floor(Math.max(nowMillis, lastTimestampMillis)) * 1000
  return LogIndex.make(micros > lastIndex ? micros : lastIndex + fallbackGap)
}

/** The term of a log that continues after `index`. It is after `currentTerm`, so no other entry has it. */
export const termAt = (index: number, currentTerm: Term): Term =>
  Term.make(Math.max(Math.floor(index / 1000), currentTerm + 1))

/** How long a number from the clock stays valid, so that all members can be restored with it. */
export const maxAgeMinutes = 30

/** The lowest index that an operator may choose. A lower one was not read from the clock for this restore. */
export const minIndex = (
  { lastIndex, lastTimestampMillis }: { readonly lastIndex: number; readonly lastTimestampMillis: number },
  nowMillis: number
): number => {
  // Whole seconds, as from `date +%s`.
  const seconds = Math.floor(Math.max(lastTimestampMillis, nowMillis - maxAgeMinutes * 60_000) / 1000)
  return Math.max(lastIndex + 1, seconds * 1_000_000)
}
