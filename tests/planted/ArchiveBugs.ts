/** Bugs of the archive. */
import type { Bug } from "./Bug.ts"

const claim = "an export has exactly the state at its target, or fails (Archive.exportBackup)"
const unseen = "the clusters of this hunt have no archive"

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
    claim,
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
    claim,
    package: "archive",
    file: "reading/Export.ts",
    find: "index > previous.lastIndex &&",
    replace: "index > backup.lastIndex &&",
    unseen,
    test: "archive/test/reading/export.slow",
    title: "an overlapping segment"
  }
]
