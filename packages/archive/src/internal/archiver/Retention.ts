/**
 * The rules for when a history gets a new backup, and which of its objects are deleted.
 */
import type { BackupObject, History, SegmentObject } from "../Catalog.ts"

const hourMillis = 3_600_000

/**
 * How often the rules are applied. Objects also stay so much longer, so that an export of the oldest time can
 * finish.
 */
export const toIntervalMillis = (retentionMillis: number): number => Math.min(hourMillis, retentionMillis / 4)

/**
 * The backup from which the state at `oldestMillis` is restored. Every later time needs only this one or
 * later ones.
 */
export const findBase = (
  { backups }: Pick<History, "backups">,
  oldestMillis: number
): BackupObject | undefined => backups.findLast(({ lastMillis }) => lastMillis <= oldestMillis)

/**
 * The objects that no time from `oldestMillis` on needs. Delete the backups first, in this order: then a
 * listing in between shows a range that begins later, and no gap.
 */
export const findExpired = (
  history: History,
  oldestMillis: number
): { readonly backups: ReadonlyArray<BackupObject>; readonly segments: ReadonlyArray<SegmentObject> } => {
  const baseIndex = findBase(history, oldestMillis)?.lastIndex ?? 0
  return {
    backups: history.backups.filter(({ lastIndex }) => lastIndex < baseIndex),
    segments: history.segments.filter(({ lastIndex }) => lastIndex <= baseIndex)
  }
}

/** What a restore of the latest state has to replay. */
export interface Replay {
  readonly segments: number
  /** Before compression. */
  readonly bytes: number
}

export interface Limits {
  readonly retentionMillis: number
  readonly backupAfterSegments: number
  readonly backupAfterBytes: number
}

/**
 * A large state waits for as many bytes as its backup has, so that backups do not outweigh the log. A cluster
 * with few writes gets a backup each day, because deleted data expires only with the backup before it.
 */
export const isBackupDue = (
  newest: Pick<BackupObject, "lastMillis" | "sizeBytes">,
  replay: Replay,
  limits: Limits,
  nowMillis: number
): boolean =>
  replay.segments >= limits.backupAfterSegments ||
  replay.bytes >= Math.max(limits.backupAfterBytes, newest.sizeBytes) ||
  (replay.segments > 0 && nowMillis - newest.lastMillis >= Math.min(24 * hourMillis, limits.retentionMillis))
