/**
 * What a leader knows about the archive during its term: how far the log has been uploaded, and whether a
 * restore needs a new backup. This is the state that the tasks of the `Uploader` share. All methods are
 * synchronous, so no task sees half of another's change.
 *
 * A restore starts from a backup, and replays the segments after it. So the latest state needs a new backup
 * in two cases:
 *
 * - There is a _gap_: the archive has no backup yet, or lacks some entries after the newest one. Later
 *   segments are still uploaded, but they can only be replayed on top of a backup that covers the gap.
 * - There has been a _change_ since the newest backup. Either the state machines have changed, and the
 *   running release may be unable to replay the entries before that. Or a member was found to have a wrong
 *   state, and the newest backup may be a copy of that state.
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import type { BackupObject, SegmentObject } from "../Catalog.ts"
import type { BackupName } from "../Keys.ts"
import * as Retention from "./Retention.ts"
import type { Tail } from "./Tail.ts"

interface Options {
  readonly node: RaftNode["Service"]
  readonly tail: Tail
  readonly settings: Retention.Limits
}

/** What the archive held when the term began. */
interface Listed {
  readonly backups: ReadonlyArray<BackupObject>
  /** The segments that continue the newest backup. */
  readonly chain: ReadonlyArray<SegmentObject>
  /** The last of these segments, or else the newest backup. */
  readonly last: BackupName | undefined
}

interface Gap {
  /** A backup at this index or a later one closes the gap. */
  readonly index: number
  /** Writes from about this time on cannot be restored. */
  readonly sinceMillis: number
}

/** A listing has only the compressed sizes of segments. Their real sizes are estimated with this factor. */
const assumedCompression = 4

export type UploadProgress = ReturnType<typeof make>

export const make = ({ node, settings, tail }: Options, { backups, chain, last }: Listed) => {
  const { lastChangeIndex, logMillis } = node["~archive"]

  const describeLastApplied = (): BackupName => ({
    lastIndex: tail.lastIndex,
    lastMillis: logMillis(),
    lastHash: tail.findHash(tail.lastIndex)
  })

  /** The last entry that was uploaded or skipped. The next segment begins after it. */
  let end = last ?? describeLastApplied()
  let newestBackup = backups.at(-1)
  /** The segments after `newestBackup`, with their sizes before compression. */
  let segmentsToReplay = chain.map(({ lastIndex, sizeBytes }) => ({
    lastIndex,
    bytes: sizeBytes * assumedCompression
  }))
  let gap: Gap | undefined =
    newestBackup === undefined
      ? { index: end.lastIndex, sinceMillis: tail.findWriteMillis(0) ?? logMillis() }
      : undefined
  /**
   * The result of `noticeNextWrite`. It is kept until `end` moves, because the tail may drop the write.
   */
  let nextWriteMillis: number | undefined
  /** The result of `noticeChange`. It is kept until the next backup. */
  let changeMillis: number | undefined

  const advanceTo = (entry: BackupName): void => {
    end = entry
    nextWriteMillis = undefined
  }

  /** Records an uploaded segment, whose entries have `bytes` before compression. */
  const addSegment = (name: BackupName, bytes: number): void => {
    segmentsToReplay.push({ lastIndex: name.lastIndex, bytes })
    // The list must not grow forever while backups fail. At this length, a backup is due anyway.
    if (segmentsToReplay.length > settings.backupAfterSegments) segmentsToReplay.shift()
    advanceTo(name)
  }

  /** Records an uploaded backup. A gap that has grown beyond the backup during its upload stays open. */
  const addBackup = (backup: BackupObject): void => {
    newestBackup = backup
    segmentsToReplay = segmentsToReplay.filter(({ lastIndex }) => lastIndex > backup.lastIndex)
    changeMillis = undefined
    if (gap !== undefined && gap.index <= backup.lastIndex) gap = undefined
  }

  /** Records that this leader has deleted a damaged backup. If it was the newest, another one is now due. */
  const removeBackup = (key: string): void => {
    if (newestBackup?.key === key) newestBackup = undefined
  }

  /**
   * Skips all applied entries, which opens a gap or widens it. Call it only if the tail has dropped the entry
   * after `end`.
   */
  const skipApplied = (): void => {
    const sinceMillis = gap?.sinceMillis ?? nextWriteMillis ?? end.lastMillis
    gap = { index: tail.lastIndex, sinceMillis }
    advanceTo(describeLastApplied())
  }

  /**
   * Opens a gap, because an object that `index` needs has disappeared. `lastRestorable` is the last entry
   * that the archive can still restore, if there is any.
   */
  const recordLoss = (index: number, lastRestorable: BackupName | undefined): void => {
    gap ??= { index, sinceMillis: (lastRestorable ?? newestBackup ?? end).lastMillis }
  }

  /**
   * Records and returns the time of the first write after `end`, if there is one. If the tail has dropped
   * those entries before we saw a write among them, we assume that one came right after `end`.
   */
  const noticeNextWrite = (): number | undefined => {
    nextWriteMillis ??= tail.reaches(end.lastIndex) ? tail.findWriteMillis(end.lastIndex) : end.lastMillis
    return nextWriteMillis
  }

  /**
   * If there has been a change since the newest backup, records and returns the time at which this leader
   * first noticed that. The index of a change of the state machines is replicated, so if this leader fails
   * before it has taken the backup, the next one notices the change too.
   */
  const noticeChange = (): number | undefined => {
    const changeIndex = Math.max(lastChangeIndex(), tail.outvotedIndex)
    if (changeIndex > (newestBackup?.lastIndex ?? 0)) changeMillis ??= logMillis()
    else changeMillis = undefined
    return changeMillis
  }

  /** Since when a gap or a change has been waiting for a backup, if there is one. */
  const findBackupNeededMillis = (): number | undefined => gap?.sinceMillis ?? noticeChange()

  /** Whether a restore of the latest state depends on a new backup. */
  const needsBackup = (): boolean => findBackupNeededMillis() !== undefined

  /** Whether a backup is needed, or the rules in `Retention` ask for one. */
  const isBackupDue = (): boolean => {
    if (newestBackup === undefined || needsBackup()) return true
    const bytes = segmentsToReplay.reduce((sum, segment) => sum + segment.bytes, 0)
    const replay = { segments: segmentsToReplay.length, bytes }
    return Retention.isBackupDue(newestBackup, replay, settings, logMillis())
  }

  /** The time of the oldest write that cannot be restored yet, if there is one. */
  const findOldestMillis = (): number | undefined => {
    const times = [findBackupNeededMillis(), noticeNextWrite()].filter((millis) => millis !== undefined)
    return times.length === 0 ? undefined : Math.min(...times)
  }

  return {
    addSegment,
    addBackup,
    removeBackup,
    skipApplied,
    recordLoss,
    end: () => end,
    newestBackup: () => newestBackup,
    hasGap: () => gap !== undefined,
    needsBackup,
    isBackupDue,
    noticeChange,
    noticeNextWrite,
    findOldestMillis
  }
}
