/**
 * The names of an archive's objects. They carry indexes and times, so that a listing alone tells what can be
 * restored:
 *
 * - `HISTORY/backups/INDEX-TIME-HASH.backup`
 * - `HISTORY/segments/HIGH/MIDDLE/FIRST-LAST-FIRST_TIME-LAST_TIME-PREVIOUS_HASH-LAST_HASH_AHEAD.segment`
 * - `HISTORY/nodes/node-NODE.marker`
 * - `HISTORY/continued.marker`
 * - `HISTORY/fork.marker`
 *
 * Times are the timestamps of those entries, in whole milliseconds since the epoch. Numbers are padded, so
 * keys sort by index. The hashes chain the objects: each has that of its last entry, and a segment also that
 * of the entry before its first. `HIGH` and `MIDDLE` are the first 8 and the next 4 of the 16 digits of
 * `FIRST`, so that no directory of a file system gets more than about 10,000 names.
 */

/** An ordinary backup of the state after the entry at `lastIndex`. */
export interface BackupName {
  readonly lastIndex: number
  readonly lastMillis: number
  readonly lastHash: string
}

/** Stands for the hash of an entry that was already compacted. It contradicts no other hash. */
export const unknownHash = "0".repeat(16)

export interface SegmentName extends BackupName {
  readonly firstIndex: number
  readonly firstMillis: number
  readonly previousHash: string
  /**
   * How far the log's time was ahead of the clock at the upload: negative if it was behind, and 0 if they
   * were close.
   */
  readonly aheadMillis: number
}

export const toHistory = (cluster: {
  readonly clusterName: string
  readonly groupId: string
  readonly clusterId: string
}): string => `${cluster.clusterName}_${cluster.groupId}_${cluster.clusterId}`.replace(/^\.|[^\w.-]/g, "-")

type Group = Omit<Parameters<typeof toHistory>[0], "clusterId">

/**
 * How the histories of all clusters with this name and group begin, and also those of the group `GROUP_x`.
 */
export const toHistoryPrefix = (group: Group): string => toHistory({ ...group, clusterId: "" })

/** Whether a key with that prefix is in a history of this very group. */
export const isOfGroup = (key: string, group: Group): boolean =>
  /^[\da-f]{32}\//.test(key.slice(toHistoryPrefix(group).length))

const join = (...numbers: ReadonlyArray<number>): string =>
  numbers.map((number) => String(Math.floor(number)).padStart(16, "0")).join("-")

export const toBackupKey = (history: string, { lastHash, lastIndex, lastMillis }: BackupName): string =>
  `${history}/backups/${join(lastIndex, lastMillis)}-${lastHash}.backup`

/** Sorts just before the keys of the segments that begin at `firstIndex`. */
export const toSegmentPrefix = (history: string, firstIndex: number): string => {
  const digits = join(firstIndex)
  return `${history}/segments/${digits.slice(0, 8)}/${digits.slice(8, 12)}/${digits}`
}

export const toSegmentKey = (history: string, name: SegmentName): string =>
  `${toSegmentPrefix(history, name.firstIndex)}-${join(name.lastIndex, name.firstMillis, name.lastMillis)}` +
  `-${name.previousHash}-${name.lastHash}_${name.aheadMillis}.segment`

/** For the key of a segment, a key that sorts just after all segments of its history, as "0" follows "/". */
export const skipSegments = (key: string): string | undefined =>
  /^[^/]+\/segments(?=\/)/.exec(key)?.[0].concat("0")

const backupPattern = /^([^/]+)\/backups\/(\d{16})-(0\d{15})-([\da-f]{16})\.backup$/
const segmentPattern =
  /^([^/]+)\/segments\/\d{8}\/\d{4}\/(\d{16})-(\d{16})-(0\d{15})-(0\d{15})-([\da-f]{16})-([\da-f]{16})_(-?\d{1,15})\.segment$/

/** Returns `undefined` for any other object. */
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

/** Each node writes a marker, by which the others see that they share its store. */
export const toMarkerKey = (history: string, nodeId: string): string =>
  `${history}/nodes/node-${nodeId}.marker`

/** The name under which a history is stored. The branches of a fork, `NAME~1` and `NAME~2`, share it. */
export const withoutBranch = (history: string): string => history.replace(/~\d+$/, "")

/**
 * Records that the setting `restore` has continued a history. It contains the index at which the history
 * ended then, in decimal digits. The retention never deletes it.
 */
export const toContinuedKey = (history: string): string => `${withoutBranch(history)}/continued.marker`

/**
 * Records that a leader has found a fork. Readers then list all segments of the history, because a branch may
 * have none near their target.
 */
export const toForkKey = (history: string): string => `${history}/fork.marker`
