/**
 * Tests the real SQLite files of a database, without a node. They must pass `DatabaseContract`, the shared
 * cases for every implementation of the core's `DatabasePort`, which the simulator's fake files pass too.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DatabaseContract from "../../../../tests/support/database/DatabaseContract.ts"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Structure from "../../src/internal/sql/Structure.ts"
import { command } from "../support/Commands.ts"
import { addRow, commitRow, countRows, schema, temporaryDirectory, withSchema } from "../support/Files.ts"

// A `Structure` has the core's operations on a database, such as opening its files and taking a snapshot.
// This one has no migrations. Instead, `withSchema` creates the table `rows` in new files.
const withoutSchema = Structure.make([])
const structure = { ...withoutSchema, databasePort: withSchema(withoutSchema.databasePort!) }

describe("the files of a database meet DatabaseContract", () => {
  const cases = DatabaseContract.cases({
    structure,
    initial: () => inMemory([schema]),
    // The contract's state is a list of numbers. Each is the id of a row, which a command inserts.
    add: (database, item) => {
      command(database, { index: item, timestampMillis: 0 }, (sql) => ({
        success: sql.run`INSERT INTO rows (id) VALUES (${item})`
      }))
    },
    items: (database) => database.all<{ id: number }>`SELECT id FROM rows ORDER BY id`.map(({ id }) => id),
    directory: temporaryDirectory
  })
  for (const { name, run } of cases) it.live(name, () => run)
})

it.effect("a snapshot of a database in files has the uncommitted changes, and does not commit them", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const open = structure.databasePort.open(directory)

    // Take a snapshot with one committed row and one uncommitted row of 50 kB, and then close the files.
    const chunks = yield* Effect.gen(function* () {
      const files = yield* open
      yield* commitRow(files)
      addRow(files, 50_000)
      return [...structure.snapshot(files.state)]
    }).pipe(Effect.scoped)

    const fromSnapshot = inMemory([], CopyFormat.unwrap(chunks))
    assert.lengthOf(fromSnapshot.all`SELECT id FROM rows`, 2)
    const reopened = yield* open
    assert.strictEqual(countRows(reopened), 1)
  })
)
