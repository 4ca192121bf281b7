/**
 * Planted bugs in the migrations of a SQL state machine. `Bug.ts` explains the fields of a planted bug.
 *
 * The first three are in the _migration history_, the replicated record of which migrations a database has
 * had. The others are in the rule for reads while a migration runs: the state from before the migration may
 * answer a query only if no later entry, up to the read index, changes the queried state machine.
 */
import type { Bug } from "./Bug.ts"

/** Why the simulator misses a bug that needs two releases with conflicting lists of migrations. */
const releasesAgree = "the simulated releases agree on their migrations, and none of those fails"

/** The fields that the bugs in reads during a migration share. */
const readDuringMigration = {
  claim: "a read during a migration observes every command before it (the module MigrationReads)",
  unseen: "a simulated database has no files and migrates in one step, so no read can arrive meanwhile",
  test: "sqlite/test/child/migration-reads.slow"
}

export const migrationBugs: ReadonlyArray<Bug> = [
  {
    name: "the migration history forgets the migrations of earlier entries",
    seed: 4,
    claim: "each migration runs once (docs/ARCHITECTURE.md)",
    file: "machines/database/MigrationHistory.ts",
    find: "hashes: [...hashes, ...addedHashes],",
    replace: "hashes: addedHashes,",
    // In this workload, three releases with migrations are rolled out and back.
    machine: "Chain"
  },
  {
    name: "a migration runs after different predecessors than its release lists",
    claim: "a migration runs only on the schema that it was written for (the module MigrationHistory)",
    file: "machines/database/MigrationHistory.ts",
    find: " && previousHash === (hashes.at(-1) ?? 0)",
    replace: "",
    unseen: releasesAgree,
    test: "sqlite/test/sql/migration-list.slow",
    title: "after other predecessors"
  },
  {
    name: "an edit of an applied migration goes unnoticed",
    claim: "a release in which an applied migration was edited serves no calls (the error MigrationChanged)",
    file: "machines/database/MigrationHistory.ts",
    find: "hash !== hashes[index]",
    // This compares each of the release's hashes with itself.
    replace: "hash !== listHashes[index]",
    unseen: releasesAgree,
    test: "sqlite/test/sql/migration-list.slow",
    title: "another text is refused"
  },
  {
    ...readDuringMigration,
    name: "a node answers all queries from the state before its migration",
    file: "raft/calls/Reads.ts",
    find: "readIndex <= readableIndex(machine)",
    // Both indexes are positive, so this is always true.
    replace: "readIndex * readableIndex(machine) > 0",
    title: "has revoked"
  },
  {
    ...readDuringMigration,
    name: "a read of another state machine during a migration overlooks that machine's commands",
    file: "machines/database/MigrationReads.ts",
    find: "entry.machine !== migration.machine || ",
    replace: "entry.machine === migration.machine && ",
    title: "of another machine"
  },
  {
    ...readDuringMigration,
    name: "a read during a migration overlooks a command that follows a duplicate of the migration",
    file: "machines/database/MigrationReads.ts",
    find: "stateName = nameStateAt(entry.index)",
    // A SQL command takes effect only on the state on which the leader has run its handler, which it
    // identifies by name. A duplicate of the migration gives the state a new name. Here the old name stays,
    // so the next command wrongly seems to have no effect.
    replace: "stateName = nameStateAt(migration.index)",
    title: "second evaluation"
  },
  {
    ...readDuringMigration,
    name: "a read during a migration trusts entries that are not committed",
    file: "machines/database/MigrationReads.ts",
    find: "index < commitIndex &&",
    replace: "index < Math.max(commitIndex, log.lastIndex) &&",
    title: "not committed"
  }
]
