/** Bugs in the comparison of a replay with the leader's checksums. */
import type { Bug } from "./Bug.ts"

const claim =
  "a node notices when it writes different rows than the leader (docs/decisions/checked-replay.md)"
const unseen = "simulated nodes have the same SQLite, and no damaged pages"

export const replayBugs: ReadonlyArray<Bug> = [
  {
    name: "a replay compares only the number of written rows",
    claim,
    package: "sqlite",
    file: "sql/Replay.ts",
    find: "(own.checksum === logged.checksum || isUndone(own))",
    replace: "true",
    unseen,
    test: "sqlite/test/sql/replay/differences",
    title: "differs from writing"
  },
  {
    name: "the checksum of an update leaves out which row it was",
    claim,
    package: "sqlite",
    file: "sql/Checksum.ts",
    find: "UPDATE: [...oldKey, ...columns.map(ifChanged)]",
    replace: "UPDATE: columns.map(ifChanged)",
    unseen,
    test: "sqlite/test/sql/replay/differences",
    title: "finds a different row"
  },
  {
    name: "a difference in a replay is left out of the digest",
    claim: "with the leader's SQLite, the majority is right (docs/decisions/checked-replay.md)",
    file: "machines/database/ReplayCheck.ts",
    find: "this.saved = { ...this.saved, differences: StateDigest.ofBytes(bytes, this.saved.differences) }",
    replace: "",
    unseen,
    test: "sqlite/test/sql/replay/damage.slow",
    title: "with a damaged index is outvoted"
  },
  {
    name: "a node with a different SQLite keeps its own result",
    claim: "with a different SQLite, the entry is right (docs/decisions/checked-replay.md)",
    file: "machines/database/ReplayCheck.ts",
    find: "if (this.differsFrom()) throw this.toMismatch(finding)",
    replace: "",
    unseen,
    test: "sqlite/test/sql/replay/engines.slow",
    title: "the entry is right even against a majority"
  }
]
