/**
 * The header of a backup, which says where the backup comes from and what it contains, and the limits for its
 * values. `BackupFormat` stores it as JSON, and refuses a backup whose header exceeds a limit.
 */
import * as Schema from "effect/Schema"
import { ClusterName, GroupId, NodeId } from "../../raft/model/NodeId.ts"
import { SnapshotMeta } from "../model/SnapshotMeta.ts"

/**
 * The origin of a backup.
 *
 * @since 0.1.0
 * @category models
 */
export const BackupHeader = Schema.Struct({
  clusterName: ClusterName,
  groupId: GroupId,
  /** The node that created the backup. */
  nodeId: NodeId,
  /** The node's clock when the backup was created, in milliseconds since the epoch. */
  takenAtMillis: Schema.Finite,
  /** The approximate size of the contents, for a progress bar. */
  estimatedBytes: Schema.optionalKey(Schema.Natural),
  /**
   * Whether the data was imported from another system. If that system has revisions, `snapshot.lastIndex` is
   * its last revision.
   */
  isImport: Schema.optionalKey(Schema.Boolean),
  /**
   * What a node needs to restore the backup: the last log index that it covers, the membership at that index,
   * and a description of each state machine.
   */
  snapshot: SnapshotMeta
})
export type BackupHeader = typeof BackupHeader.Type

/**
 * The limit for indexes and terms. Numbers are exact only up to 2^53, and a restored cluster continues above
 * the index and term of its backup, so half of the range is left for it.
 */
const maxIndex = 2 ** 52
/** The limit for times, which is in the year 2096. */
const maxMillis = 4e12
/** 64 GiB, which is more than any heap holds. */
const maxScheduleBytes = 2 ** 36
/**
 * A machine's sessions are loaded into a single buffer, which is allocated with the size that the header
 * gives.
 */
const maxSessionBytes = 2 ** 31

/**
 * Describes the first value in a header that no node can have written, or returns `undefined` if there is
 * none. A backup's digests don't rule out such values, because whoever writes a backup also computes them.
 */
export const findImpossibleValue = ({ snapshot, takenAtMillis }: BackupHeader): string | undefined => {
  // Each row has the name of a value, the value, and its maximum. The minimum is always 0.
  const ranges = [
    ["lastIndex", snapshot.lastIndex, maxIndex],
    ["lastTerm", snapshot.lastTerm, maxIndex],
    ["takenAtMillis", takenAtMillis, maxMillis],
    ["lastTimestampMillis", snapshot.lastTimestampMillis, maxMillis],
    ["termStartMillis", snapshot.termStartMillis, snapshot.lastTimestampMillis],
    ["obsoleteIndex", snapshot.obsoleteIndex ?? 0, snapshot.lastIndex],
    ["uptimeMillis", snapshot.uptimeMillis ?? 0, maxMillis],
    ...(snapshot.machines ?? []).flatMap(
      ({ engineChangeIndex = 0, migrationIndex = 0, scheduleBytes, sessionBytes, upgradeIndex = 0 }) => [
        ["engineChangeIndex", engineChangeIndex, snapshot.lastIndex] as const,
        ["migrationIndex", migrationIndex, snapshot.lastIndex] as const,
        ["upgradeIndex", upgradeIndex, snapshot.lastIndex] as const,
        ["sessionBytes", sessionBytes, maxSessionBytes] as const,
        ["scheduleBytes", scheduleBytes, maxScheduleBytes] as const
      ]
    ),
    ...(snapshot.removed ?? []).map(
      ({ index }) => ["the index of a removal", index, snapshot.lastIndex] as const
    )
  ] as const
  for (const [name, value, max] of ranges)
    if (value < 0 || value > max) return `${name} in its header is ${value}, expected 0 to ${max}`
  const names = [...(snapshot.machines ?? []), ...(snapshot.removed ?? [])].map(({ name }) => name)
  if (new Set(names).size < names.length) return "its header names a state machine twice"
  // Only a node's own snapshot may leave out a state that is in separate files. A backup must contain
  // everything.
  if (snapshot.ownFileBytes !== undefined) return "its header says that the state is in other files"
  return undefined
}
