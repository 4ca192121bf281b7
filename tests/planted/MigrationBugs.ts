/** Bugs in the migrations of a SQL machine. */
import type { Bug } from "./Bug.ts"

const unseen = "the simulated releases agree on their migrations, and none of those fails"

const ofReads = {
  claim: "a read during a migration observes every command before it (the module MigrationReads)",
  unseen: "the simulated databases have no files, and so migrate in one step",
  test: "sqlite/test/child/migration-reads.slow"
}

export const migrationBugs: ReadonlyArray<Bug> = [
  {
    name: "the history forgets the migrations of earlier entries",
    seed: 4,
    claim: "each migration runs once (docs/ARCHITECTURE.md)",
    file: "machines/database/MigrationHistory.ts",
    find: "hashes: [...hashes, ...addedHashes],",
    replace: "hashes: addedHashes,",
    machine: "Chain"
  },
  {
    name: "a migration runs after different predecessors than its release lists",
    claim: "a migration runs only on the schema that it was written for (the module MigrationHistory)",
    file: "machines/database/MigrationHistory.ts",
    find: " && previousHash === (hashes.at(-1) ?? 0)",
    replace: "",
    unseen,
    test: "sqlite/test/sql/migration-list.slow",
    title: "after other predecessors"
  },
  {
    name: "an edit of an applied migration goes unnoticed",
    claim: "a release with an edited migration does not serve (the error MigrationChanged)",
    file: "machines/database/MigrationHistory.ts",
    find: "hash !== hashes[index]",
    replace: "hash !== listHashes[index]",
    unseen,
    test: "sqlite/test/sql/migration-list.slow",
    title: "another text is refused"
  },
  {
    ...ofReads,
    name: "a node answers all queries from the state before its migration",
    file: "raft/calls/Reads.ts",
    find: "readIndex <= readableIndex(machine)",
    replace: "readIndex * readableIndex(machine) > 0",
    title: "has revoked"
  },
  {
    ...ofReads,
    name: "a read during a migration overlooks the commands of other machines",
    file: "machines/database/MigrationReads.ts",
    find: "entry.machine !== migration.machine || ",
    replace: "entry.machine === migration.machine && ",
    title: "of another machine"
  },
  {
    ...ofReads,
    name: "a read during a migration takes a command after its repetition for stale",
    file: "machines/database/MigrationReads.ts",
    find: "stateName = nameStateAt(entry.index)",
    replace: "stateName = nameStateAt(migration.index)",
    title: "second evaluation"
  },
  {
    ...ofReads,
    name: "a read during a migration trusts entries that are not committed",
    file: "machines/database/MigrationReads.ts",
    find: "index < commitIndex &&",
    replace: "index < Math.max(commitIndex, log.lastIndex) &&",
    title: "not committed"
  }
]
