/**
 * Formats the output of `effect-raft archive`. An _archive_ is the bucket or directory to which a cluster
 * uploads its backups and its log.
 *
 * An archive holds one or more _histories_. A history is everything that one cluster has stored: backups, and
 * _segments_, which are objects with consecutive log entries. If clusters on copied disks have written
 * different logs to one history, it has _forked_, and its branches are listed as `NAME~1` and `NAME~2`.
 */
import type * as Archive from "@effect-raft/archive/Archive"
import * as ByteSize from "effect/ByteSize"
import * as Predicate from "effect/Predicate"
import * as BackupFile from "../client/BackupFile.ts"
import * as TerminalText from "./TerminalText.ts"

type BackupReport = Parameters<typeof BackupFile.of>[0]

/**
 * Includes the milliseconds, so that the printed start or end of a range can be passed to `--at` as it is.
 */
export const formatTime = (millis: number): string => new Date(millis).toISOString()

const formatRange = ({
  firstIndex,
  firstMillis,
  lastIndex,
  lastMillis
}: Archive.HistoryInfo["ranges"][number]) =>
  `  ${formatTime(firstMillis)} to ${formatTime(lastMillis)}, index ${firstIndex} to ${lastIndex}`

/**
 * Describes a history before its gaps are known. `span` reaches from its oldest backup to its last archived
 * entry. A history is _spent_ once a cluster has been started from it with the setting `restore`.
 */
export const formatSummary = ({ backups, isSpent, name, span }: Archive.HistorySummary): string =>
  [
    `history: ${name} (backups: ${backups})`,
    span === null ? "  nothing can be restored, because there is no backup" : formatRange(span),
    ...(isSpent ? ["  spent: already restored once, so the setting `restore` refuses this history"] : [])
  ].join("\n")

/** Describes the `ranges` of a history that can be restored, and the gaps between them. */
export const formatGaps = ({ name, ranges, segments, sizeBytes, span }: Archive.HistoryInfo): string => {
  const size = `segments: ${segments}, ${ByteSize.format(ByteSize.bytes(sizeBytes), { precision: 1 })} in all`
  // The quick summary may have missed a fork, so the user may not have seen the times of this branch yet.
  const isBranch = name.includes("~")
  const branchTimes = span !== null && isBranch ? `\n${formatRange(span)}` : ""
  // There is no gap if the first range already reaches the end of the history.
  if (span === null || ranges[0]!.lastIndex === span.lastIndex)
    return `no gap in ${name} (${size})${branchTimes}`
  const lines = ranges.flatMap((range, at) => {
    // The gap after a range ends before the next range, or else with the last archived entry.
    const nextRange = ranges[at + 1]
    const gapEnd = nextRange === undefined ? span.lastIndex : nextRange.firstIndex - 1
    return [
      formatRange(range),
      ...(gapEnd > range.lastIndex ? [`  gap: index ${range.lastIndex + 1} to ${gapEnd}`] : [])
    ]
  })
  return [`gaps in ${name} (${size}), so only these times can be restored:`, ...lines].join("\n")
}

/**
 * Formats one entry for `archive log`. The lines are printed as they arrive, so their columns can't be
 * aligned.
 */
export const formatLogLine = ({
  caller,
  changedRows,
  command,
  error,
  index,
  machine,
  millis
}: Archive.LogLine): string =>
  TerminalText.escape(
    [
      index,
      formatTime(millis),
      machine,
      command,
      caller && `by ${caller.kind}${caller.id === null ? "" : ` ${caller.id}`}`,
      changedRows === undefined ? undefined : `rows: ${changedRows}`,
      error && `failed: ${error}`
    ]
      .filter(Predicate.isNotUndefined)
      .join("  ")
  )

/**
 * Describes the backup that `archive export` has written. `checkedIndex` is the last index at which the
 * replayed state was compared with a digest in the archive.
 */
export const formatExport = (
  { checkedIndex, history, omitted, replayedEntries }: Archive.Exported,
  backup: BackupReport
): string =>
  [
    BackupFile.of(backup),
    `replayed: ${replayedEntries} entries of the history ${history}`,
    checkedIndex === undefined
      ? "last checked index: none, because the archive has no hash of the state for these entries"
      : `last checked index: ${checkedIndex}, where the hash of the state matches the majority's`,
    ...(omitted.length === 0
      ? []
      : [`left out: ${omitted.join(", ")}; a restored cluster will not have their data`]),
    "next: `effect-raft restore` makes a cluster from it, and `effect-raft inspect --sqlite` a SQLite file"
  ].join("\n")

/** The output of `archive export --json`. */
export const formatExportJson = (
  file: string,
  { checkedIndex, history, omitted, replayedEntries }: Archive.Exported,
  backup: BackupReport
): string => {
  const { lastIndex, lastTimestampMillis: lastMillis } = backup.header.snapshot
  return TerminalText.toJson({
    file,
    history,
    lastIndex,
    lastMillis,
    replayedEntries,
    checkedIndex: checkedIndex ?? null,
    omitted
  })
}
