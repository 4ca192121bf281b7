/**
 * Planted bugs in the checked replay of SQL commands. `Bug.ts` explains the fields of a planted bug.
 *
 * Only the leader runs a command's handler. The log entry has the statements with which the handler wrote,
 * and for each the number of changed rows and their checksum. Every node _replays_ those statements, and
 * compares its results with the leader's. What a difference means depends on the node's version of SQLite:
 *
 * - With the leader's version, some node's files are damaged. The node adds the difference to its _digest_,
 *   the hash by which nodes compare their states, so that the minority is stopped.
 * - With a different version, the node stops, because the caller has already been told the leader's result.
 */
import type { Bug } from "./Bug.ts"

/** The claim that the bugs in the comparison itself break. */
const differenceIsNoticed =
  "a node notices when it writes different rows than the leader (docs/decisions/checked-replay.md)"

/** Why the simulator misses all of these bugs. */
const replaysNeverDiffer =
  "simulated nodes all have the same version of SQLite, and their files are never damaged"

export const replayBugs: ReadonlyArray<Bug> = [
  {
    name: "a replay compares only the number of written rows",
    claim: differenceIsNoticed,
    package: "sqlite",
    file: "sql/Replay.ts",
    find: "(own.checksum === logged.checksum || isUndone(own))",
    replace: "true",
    unseen: replaysNeverDiffer,
    test: "sqlite/test/sql/replay/differences",
    title: "differs from writing"
  },
  {
    name: "the checksum of an update leaves out which row it was",
    claim: differenceIsNoticed,
    package: "sqlite",
    file: "sql/Checksum.ts",
    find: "UPDATE: [...oldKey, ...columns.map(ifChanged)]",
    replace: "UPDATE: columns.map(ifChanged)",
    unseen: replaysNeverDiffer,
    test: "sqlite/test/sql/replay/differences",
    title: "finds a different row"
  },
  {
    name: "a difference in a replay is left out of the digest",
    claim: "with the leader's version of SQLite, the majority is right (docs/decisions/checked-replay.md)",
    file: "machines/database/ReplayCheck.ts",
    find: "this.saved = { ...this.saved, differences: StateDigest.ofBytes(bytes, this.saved.differences) }",
    replace: "",
    unseen: replaysNeverDiffer,
    test: "sqlite/test/sql/replay/damage.slow",
    title: "with a damaged index is outvoted"
  },
  {
    name: "a node with a different version of SQLite keeps its own result",
    claim: "with a different version of SQLite, the entry is right (docs/decisions/checked-replay.md)",
    file: "machines/database/ReplayCheck.ts",
    find: "if (this.differsFrom()) throw this.toMismatch(finding)",
    replace: "",
    unseen: replaysNeverDiffer,
    test: "sqlite/test/sql/replay/engines.slow",
    title: "the entry is right even against a majority"
  }
]
