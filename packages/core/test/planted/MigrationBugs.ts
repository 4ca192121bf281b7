/** Bugs in the migrations of a SQL machine. */
import type { Bug } from "./Bug.ts"

const unseen = "the simulated releases agree on their migrations, and none of those fails"

export const migrationBugs: ReadonlyArray<Bug> = [
  {
    name: "the history forgets the migrations of earlier entries",
    seed: 4,
    claim: "each migration runs once (docs/ARCHITECTURE.md)",
    file: "machines/database/MigrationHistory.ts",
    find: "hashes: [...hashes, ...added],",
    replace: "hashes: added,",
    machine: "Chain"
  },
  {
    name: "a migration runs after different predecessors than its release lists",
    claim: "a migration runs only on the schema that it was written for (the module MigrationHistory)",
    file: "machines/database/MigrationHistory.ts",
    find: " && previousHash === (hashes.at(-1) ?? 0)",
    replace: "",
    unseen,
    test: "sqlite/test/migration-list",
    title: "after other predecessors"
  },
  {
    name: "an edit of an applied migration goes unnoticed",
    claim: "a release with an edited migration does not serve (the error MigrationChanged)",
    file: "machines/database/MigrationHistory.ts",
    find: "hash !== hashes[index]",
    replace: "hash !== listHashes[index]",
    unseen,
    test: "sqlite/test/migration-list",
    title: "another text is refused"
  }
]
