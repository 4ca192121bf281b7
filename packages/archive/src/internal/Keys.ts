/**
 * Builds and parses the keys of an archive's objects. The keys carry indexes and times, so that a listing
 * alone tells what can be restored (see `Catalog`).
 *
 * Each cluster has a folder of its own, its history. It contains backups, segments of the log, and _markers_
 * (tiny objects whose existence records a fact):
 *
 * - `HISTORY/backups/INDEX-TIME-HASH.backup`
 * - `HISTORY/segments/HIGH/MIDDLE/FIRST-LAST-FIRST_TIME-LAST_TIME-PREVIOUS_HASH-LAST_HASH_AHEAD.segment`
 * - `HISTORY/nodes/node-NODE.marker`
 * - `HISTORY/continued.marker`
 * - `HISTORY/fork.marker`
 *
 * `INDEX`, `FIRST` and `LAST` are log indexes. They are padded to 16 digits, so that keys sort by index. The
 * times are the timestamps of those entries, in whole milliseconds since the epoch, and are padded too.
 * `AHEAD` is `SegmentName.aheadMillis`.
 *
 * The hashes chain the objects together: each key has the hash of the object's last entry, and a segment's
 * key also has the hash of the entry before its first. `Forks` uses them to notice a fork: objects in one
 * history that come from different logs. Each of these logs is a _branch_ of the history.
 *
 * `HIGH` and `MIDDLE` are the first 8 and the next 4 digits of `FIRST`. They spread the segments over
 * folders, so that no directory of a file system gets more than about 10,000 names.
 */

/**
 * The fields in a backup's key. The backup holds the state after the entry at `lastIndex`. Since the fields
 * describe that entry, this type is also used for a single entry of the log.
 */
export interface BackupName {
  readonly lastIndex: number
  readonly lastMillis: number
  readonly lastHash: string
}

/**
 * Takes the place of a hash that could not be computed, because the entry was already compacted. It never
 * counts as different from another hash.
 */
export const unknownHash = "0".repeat(16)

/** The fields in a segment's key. The inherited ones describe its last entry. */
export interface SegmentName extends BackupName {
  readonly firstIndex: number
  readonly firstMillis: number
  /** The hash of the entry before `firstIndex`. */
  readonly previousHash: string
  /**
   * How far the log's time was ahead of the voters' clocks when the segment was uploaded: negative if it was
   * behind, and 0 if they were close.
   */
  readonly aheadMillis: number
}

/** A Raft group of a named cluster. It gets a new cluster id, and so a new history, at each restore. */
interface Group {
  readonly clusterName: string
  readonly groupId: string
}

/**
 * The name of a cluster's history. To make it a valid folder name, "-" replaces a leading dot, and each
 * character other than an ASCII letter, a digit, "_", "." or "-".
 */
export const toHistory = (cluster: Group & { readonly clusterId: string }): string =>
  `${cluster.clusterName}_${cluster.groupId}_${cluster.clusterId}`.replace(/^\.|[^\w.-]/g, "-")

/**
 * The prefix that all histories of this group share, whatever their cluster ids. Other groups can match it
 * too: the prefix of the group `a` also begins the histories of the group `a_b`. `isOfGroup` tells them
 * apart.
 */
export const toHistoryPrefix = (group: Group): string => toHistory({ ...group, clusterId: "" })

/**
 * Whether a key that begins with `toHistoryPrefix(group)` is in a history of exactly this group. If it is,
 * the prefix is followed by a cluster id, which has 32 hex digits, and a slash.
 */
export const isOfGroup = (key: string, group: Group): boolean =>
  /^[\da-f]{32}\//.test(key.slice(toHistoryPrefix(group).length))

/** Rounds each number down, pads it to 16 digits, and joins the results with "-". */
const formatNumbers = (...numbers: ReadonlyArray<number>): string =>
  numbers.map((number) => String(Math.floor(number)).padStart(16, "0")).join("-")

export const toBackupKey = (history: string, { lastHash, lastIndex, lastMillis }: BackupName): string =>
  `${history}/backups/${formatNumbers(lastIndex, lastMillis)}-${lastHash}.backup`

/**
 * The prefix of the keys of the segments that begin at `firstIndex`. It sorts just before them, so a listing
 * that starts after it skips all segments that begin earlier.
 */
export const toSegmentPrefix = (history: string, firstIndex: number): string => {
  const digits = formatNumbers(firstIndex)
  return `${history}/segments/${digits.slice(0, 8)}/${digits.slice(8, 12)}/${digits}`
}

export const toSegmentKey = (history: string, name: SegmentName): string =>
  `${toSegmentPrefix(history, name.firstIndex)}-${formatNumbers(name.lastIndex, name.firstMillis, name.lastMillis)}` +
  `-${name.previousHash}-${name.lastHash}_${name.aheadMillis}.segment`

/**
 * Given the key of a segment, returns the key after which a listing must continue to skip all segments of
 * that history. That is `HISTORY/segments0`, because "0" is the character after "/". Returns `undefined` for
 * a key outside the folder `segments`.
 */
export const skipSegments = (key: string): string | undefined => {
  const folder = /^[^/]+\/segments(?=\/)/.exec(key)?.[0]
  return folder === undefined ? undefined : `${folder}0`
}

// These match the first two layouts in the header. A time must begin with 0, so it is always within the range
// of a `Date`.
const backupPattern = /^([^/]+)\/backups\/(\d{16})-(0\d{15})-([\da-f]{16})\.backup$/
const segmentPattern =
  /^([^/]+)\/segments\/\d{8}\/\d{4}\/(\d{16})-(\d{16})-(0\d{15})-(0\d{15})-([\da-f]{16})-([\da-f]{16})_(-?\d{1,15})\.segment$/

/** Parses the key of a backup or segment. Returns `undefined` for any other key, such as that of a marker. */
export const parse = (
  key: string
): { readonly history: string; readonly name: BackupName | SegmentName } | undefined => {
  const backup = backupPattern.exec(key)
  if (backup !== null)
    return {
      history: backup[1]!,
      name: { lastIndex: Number(backup[2]), lastMillis: Number(backup[3]), lastHash: backup[4]! }
    }
  const segment = segmentPattern.exec(key)
  if (segment === null) return undefined
  return {
    history: segment[1]!,
    name: {
      firstIndex: Number(segment[2]),
      lastIndex: Number(segment[3]),
      firstMillis: Number(segment[4]),
      lastMillis: Number(segment[5]),
      previousHash: segment[6]!,
      lastHash: segment[7]!,
      aheadMillis: Number(segment[8])
    }
  }
}

/**
 * The marker that each node writes. A follower looks for its leader's marker to check that they use the same
 * object store.
 */
export const toMarkerKey = (history: string, nodeId: string): string =>
  `${history}/nodes/node-${nodeId}.marker`

/**
 * The name under which a history is stored. Readers call the branches of a forked history `NAME~1`, `NAME~2`
 * and so on, but the objects of all branches are stored under `NAME`.
 */
export const withoutBranch = (history: string): string => history.replace(/~\d+$/, "")

/**
 * The marker which records that the setting `restore` has restored this history, so that another cluster now
 * continues it. The history is then _spent_: the setting refuses to restore it, or any of its branches,
 * again. The marker contains the index at which the history ended at that time, in decimal digits. The
 * retention never deletes it.
 */
export const toContinuedKey = (history: string): string => `${withoutBranch(history)}/continued.marker`

/**
 * The marker which records that a leader has found a fork. Readers then list all segments of the history, and
 * not only those near the time that they want, because one branch may have no segments there.
 */
export const toForkKey = (history: string): string => `${history}/fork.marker`
