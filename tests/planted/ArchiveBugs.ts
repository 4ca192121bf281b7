/**
 * Planted bugs in the archive, to which a cluster uploads its backups and its log. `Bug.ts` explains the
 * fields.
 *
 * - A _history_ is everything that one cluster has uploaded, and a _segment_ is one uploaded part of its log.
 * - The _retention_ is how far back the archive can restore. Older objects are deleted.
 * - An _export_ builds a backup of the state at a _target_, which is a time or a log index.
 * - The setting `restore` makes empty nodes restore a history. They record that with a _marker_ in the
 *   archive, so that the history cannot be restored again. The setting is then _spent_.
 */
import type { Bug } from "./Bug.ts"

const exactExport = "an export has exactly the state at its target, or fails (Archive.exportBackup)"
const createsOnlyWithoutHistory =
  "a node creates a cluster only if it has seen that the archive has no history (the module Guard)"
const keepsArchivedWrites =
  "a cluster elects only a node that has the archived writes, and does so if it has one (the module DirectoryCheck)"
const unseen =
  "only the simulation of the autopilot has an archive, and it only checks that an intact one prevents a second cluster"

export const archiveBugs: ReadonlyArray<Bug> = [
  {
    name: "the retention deletes a segment that reaches beyond the oldest backup",
    claim: "every time within the retention can be restored (the module Retention)",
    package: "archive",
    file: "archiver/Retention.ts",
    find: "({ lastIndex }) => lastIndex <= baseIndex",
    replace: "({ firstIndex }) => firstIndex <= baseIndex",
    unseen,
    test: "archive/test/archiver/retention",
    title: "keeps every time inside it restorable"
  },
  {
    name: "an export applies its last segment beyond the target",
    claim: exactExport,
    package: "archive",
    file: "reading/Export.ts",
    find: "Catalog.compare(index, timestampMillis, target) <= 0",
    replace: "timestampMillis >= 0",
    unseen,
    test: "archive/test/reading/export.slow",
    title: "at 20 random times"
  },
  {
    name: "an export applies the overlap of two segments twice",
    claim: exactExport,
    package: "archive",
    file: "reading/Export.ts",
    find: "index > previous.lastIndex &&",
    replace: "index > backup.lastIndex &&",
    unseen,
    test: "archive/test/reading/export.slow",
    title: "an overlapping segment"
  },
  {
    name: "empty nodes treat an unreadable archive as empty",
    claim: createsOnlyWithoutHistory,
    package: "archive",
    file: "creation/Guard.ts",
    find: "if (blocker === undefined) return",
    replace: "if (blocker === undefined || blocker.cause !== undefined) return",
    unseen,
    test: "archive/test/creation/guard",
    title: "wait while the archive fails"
  },
  {
    name: "empty nodes create a cluster if the archive has a history without a backup",
    claim: createsOnlyWithoutHistory,
    package: "archive",
    file: "creation/Guard.ts",
    find: "objects.length === 0 && restore === undefined",
    replace: '!objects.some(({ key }) => key.endsWith(".backup")) && restore === undefined',
    unseen,
    test: "archive/test/creation/guard",
    title: "has only a marker"
  },
  {
    name: "a history that has already been restored is restored again",
    claim: "a history is restored only once (docs/guides/operate/restore.md)",
    package: "archive",
    file: "creation/Guard.ts",
    find: "if (hasBeenRestored(history, objects))",
    replace: "if (false)",
    unseen,
    test: "archive/test/creation/guard",
    title: "when it is spent"
  },
  {
    name: "a restore takes the history of a cluster that still writes to it",
    claim: "a restore waits until its history has stopped growing (the module Guard)",
    package: "archive",
    file: "creation/Guard.ts",
    find: "isWatched && previous.lastIndex === lastIndex",
    replace: "isWatched",
    unseen,
    test: "archive/test/creation/running-cluster",
    title: "waits while production writes"
  },
  {
    name: "a node checks only once, at its start, whether another cluster has restored its history",
    claim: "a cluster reports that another one has restored its history (docs/guides/operate/restore.md)",
    package: "archive",
    file: "archiver/MarkerChecks.ts",
    find: "Effect.forever(checkAndPause)",
    replace: "checkAndPause",
    unseen,
    test: "archive/test/creation/running-cluster",
    title: "an idle production"
  },
  {
    name: "a restored node starts before the archive has recorded the restore",
    claim:
      "the archive has the marker of a restore before the first write is acknowledged (the module Restorer)",
    package: "archive",
    file: "creation/Restorer.ts",
    find: 'yield* Problems.make().retry("record the restore", writeMarker, maxMarkerBackoffMillis)',
    replace: "yield* Effect.ignore(writeMarker)",
    unseen,
    test: "archive/test/creation/restore",
    title: "dies before it has written the marker"
  },
  {
    name: "a restored node is ready while it is the only voter",
    claim: "a restored node is not ready until the other members are voters (the module Restorer)",
    package: "archive",
    file: "creation/Start.ts",
    find: "lacksVoters || bootstrapBlockedReason !== null",
    replace: "bootstrapBlockedReason !== null",
    unseen,
    test: "archive/test/creation/restore",
    title: "only the lowest member restores"
  },
  {
    name: "an outdated node votes as if it had its whole log",
    claim: keepsArchivedWrites,
    file: "raft/consensus/RequiredEntry.ts",
    find: "entry === undefined || (lastIndex >= entry.index && lastTerm >= entry.term)",
    replace: "entry === undefined || (lastIndex >= 0 && lastTerm >= 0)",
    unseen: "the simulator's own plans have no rolled-back directories",
    test: "archive/test/rollbacks.slow",
    title: "no write that was archived is lost"
  },
  {
    name: "uncommitted entries count as reaching the archive's end",
    claim: keepsArchivedWrites,
    file: "raft/consensus/RequiredEntry.ts",
    find: "lastTerm >= entry.term",
    replace: "lastTerm >= 0",
    unseen: "the simulator's own plans have no rolled-back directories",
    test: "archive/test/creation/directory-check.slow",
    title: "uncommitted entries reach beyond"
  },
  {
    name: "an outdated node trusts its log at its first heartbeat",
    claim: keepsArchivedWrites,
    file: "raft/consensus/Election.ts",
    find: "lastLeaderContactMillis: options.leader === null",
    replace:
      "...(options.leader && { requiredEntry: undefined }), lastLeaderContactMillis: options.leader === null",
    unseen: "the simulator's own plans have no rolled-back directories",
    test: "archive/test/creation/directory-check.slow",
    title: "before it could send the missing entries"
  },
  {
    name: "a node that has caught up still heeds a drill's marker",
    claim: keepsArchivedWrites,
    file: "raft/consensus/RequiredEntry.ts",
    find: "return hasCaughtUp ?",
    replace: "return hasCaughtUp && !state.hasCluster ?",
    unseen: "the simulator's own plans have no rolled-back directories",
    test: "archive/test/creation/directory-check.slow",
    title: "idle beside a drill"
  },
  {
    name: "the search for the last segment never looks further back",
    claim: keepsArchivedWrites,
    package: "archive",
    file: "creation/HistoryEnd.ts",
    find: "if (from === earliestIndex) return listed",
    replace: "if (from >= earliestIndex) return listed",
    unseen: "the simulator's own plans have no rolled-back directories",
    test: "archive/test/creation/directory-check.slow",
    title: "in the middle of a long segment"
  }
]
