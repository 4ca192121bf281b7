/**
 * Decides when a snapshot is due, for `Snapshotter`. Frequent snapshots mean more disk writes, and a long log
 * means more memory and a slower start.
 *
 * The policy compares the entries since the newest snapshot with that snapshot's size. So it keeps track of
 * the newest snapshot, and is also where the rest of the node looks up the size of the state.
 */
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"

/** What only the state machine knows about the right moment for a snapshot. */
export interface SnapshotHints {
  /** A snapshot is due immediately unless one already covers this index. */
  readonly dueIndex?: number
  /** The size of the state machine's own files, such as a database, which its snapshots omit. */
  readonly ownFileBytes?: number | undefined
  /** `ownFileBytes` is a guess, and the files may be much larger. */
  readonly isSizeUnknown?: boolean
}

/** How far the state machine has got. */
export interface Applied {
  readonly log: RaftLog.RaftLog
  /** The index of the last entry that it has applied. */
  readonly index: LogIndex.LogIndex
  /** How long this node has spent applying entries since it started. */
  readonly applyMillis: number
}

/** A snapshot that this node has made durable. */
export interface Written {
  readonly lastIndex: LogIndex.LogIndex
  readonly sizeBytes: number
  /** `Applied.applyMillis` at the time when the state was captured. */
  readonly applyMillis: number
}

export type SnapshotPolicy = ReturnType<typeof make>

/** `recoveredIndex` is the last index of the newest snapshot on disk when the node starts. */
export const make = (config: ResolvedConfig, recoveredIndex: LogIndex.LogIndex) => {
  /** The last index of the newest snapshot, whether this node took it or got it from a leader. */
  let lastIndex = recoveredIndex
  /**
   * The size of the newest snapshot. For one that this node has not just written, it is set by `onRestored`.
   */
  let snapshotBytes = 0
  /** How much of `Applied.applyMillis` was spent on entries that this node's last written snapshot covers. */
  let coveredApplyMillis = 0
  /** Replaced by `setHints` if the application has hints. */
  let getHints = (): SnapshotHints => ({})

  /**
   * A snapshot is due if the state machine demands one, or if the entries since the last one are too many,
   * too slow to apply, or too large.
   */
  const isDue = ({ applyMillis, index, log }: Applied, threshold: Threshold): boolean => {
    const hints = getHints()
    const isDemanded = hints.dueIndex !== undefined && hints.dueIndex > lastIndex
    const hasManyEntries = index - lastIndex >= config.snapshotEveryEntries
    const hasSlowEntries =
      index > lastIndex && applyMillis - coveredApplyMillis >= applyMillisUntilDue(snapshotBytes)
    if (isDemanded || hasManyEntries || hasSlowEntries) return true
    const logBytes = RaftLog.bytesBetween(log, LogIndex.plus(lastIndex, 1), index)
    return logBytes >= threshold(config, stateBytesWith(hints))
  }

  const stateBytesWith = ({ ownFileBytes = 0 }: SnapshotHints): number => snapshotBytes + ownFileBytes

  return {
    isDue,
    lastIndex: (): LogIndex.LogIndex => lastIndex,
    /** The size of the newest snapshot. */
    snapshotBytes: (): number => snapshotBytes,
    /** The size of the state: the newest snapshot, and the application's own files. */
    stateBytes: (): number => stateBytesWith(getHints()),
    /** False if `stateBytes` is only a guess, which may be much too low. */
    isSizeKnown: (): boolean => getHints().isSizeUnknown !== true,

    /** Call this when a snapshot that this node has taken is durable. */
    onWritten: (written: Written): void => {
      coveredApplyMillis = written.applyMillis
      // A leader's newer snapshot may have been installed while this one was being written.
      if (written.lastIndex < lastIndex) return
      lastIndex = written.lastIndex
      snapshotBytes = written.sizeBytes
    },
    /**
     * Call this when a leader's snapshot that ends at `index` has been installed. The entries that it covers
     * no longer count towards the next one. Its size follows with `onRestored`.
     */
    onInstalled: (index: LogIndex.LogIndex): void => {
      lastIndex = LogIndex.max(lastIndex, index)
    },
    /**
     * Call this when the state has been restored, at the start or after `onInstalled`. Only then is it known
     * how much of the snapshot stays in the store: a storage engine, for example, keeps none of it.
     */
    onRestored: (sizeBytes: number): void => {
      snapshotBytes = sizeBytes
    },
    /** The hints can't be an argument of `make`, because the application is built later. */
    setHints: (fromApplication: () => SnapshotHints): void => {
      getHints = fromApplication
    }
  }
}

/**
 * How many bytes of entries since the last snapshot make the next one due, for a state of `stateBytes`. The
 * thresholds grow with the state, because each snapshot writes all of it.
 *
 * For example, with `snapshotAtLeastBytes` at 4 MiB and a high `snapshotEveryBytes`:
 *
 * | state   | log of a busy node | log of an idle node |
 * | ------- | ------------------ | ------------------- |
 * | 100 KiB | 4 MiB              | 4 MiB               |
 * | 2 MiB   | 12 MiB             | 4 MiB               |
 * | 10 MiB  | 32 MiB             | 5 MiB               |
 * | 100 MiB | 200 MiB            | 50 MiB              |
 */
export type Threshold = (config: ResolvedConfig, stateBytes: number) => number

/**
 * The threshold for a busy node.
 *
 * The log may grow to six times the state's size, so that snapshots add only a sixth to the bytes written.
 * That would take too much memory for a large state, so this allowance ends at eight times
 * `snapshotAtLeastBytes`. The log may always grow to twice the state's size, at which snapshots add half. The
 * two settings bound the result.
 */
export const bytesUntilDue: Threshold = ({ snapshotAtLeastBytes, snapshotEveryBytes }, stateBytes) => {
  const forSmallState = Math.min(6 * stateBytes, 8 * snapshotAtLeastBytes)
  const forLargeState = 2 * stateBytes
  return Math.min(snapshotEveryBytes, Math.max(snapshotAtLeastBytes, forSmallState, forLargeState))
}

/**
 * The threshold for an idle node: half the state's size, within the same bounds. So an idle node writes at
 * most twice as many bytes for a snapshot as its clients wrote, unless `snapshotEveryBytes` demands more.
 */
export const bytesUntilDueWhenIdle: Threshold = (config, stateBytes) =>
  Math.min(bytesUntilDue(config, stateBytes), Math.max(config.snapshotAtLeastBytes, stateBytes / 2))

/**
 * The time spent applying entries after which a snapshot is due, however short the log is. A node that starts
 * applies every entry since its snapshot again. With a cron that scans the state every second, that could
 * otherwise take an hour. The limit is ten seconds, and one more for each megabyte of the snapshot, so that
 * the snapshots cost much less than the handlers.
 */
const applyMillisUntilDue = (snapshotBytes: number): number => 10_000 + snapshotBytes / 1000
