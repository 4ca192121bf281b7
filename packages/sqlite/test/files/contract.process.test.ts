import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DatabaseContract from "../../../../tests/support/database/DatabaseContract.ts"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Structure from "../../src/internal/sql/Structure.ts"
import { command } from "../support/Commands.ts"
import { addRow, commitRow, countRows, schema, temporaryDirectory, withSchema } from "../support/Files.ts"

const empty = Structure.make([])
const structure = { ...empty, databasePort: withSchema(empty.databasePort!) }

describe("the files of a database meet DatabaseContract", () => {
  const cases = DatabaseContract.cases({
    structure,
    initial: () => inMemory([schema]),
    add: (database, item) =>
      void command(database, { index: item, timestampMillis: 0 }, (sql) => ({
        success: sql.run`INSERT INTO rows (id) VALUES (${item})`
      })),
    items: (database) => database.all<{ id: number }>`SELECT id FROM rows ORDER BY id`.map(({ id }) => id),
    directory: temporaryDirectory
  })
  for (const { name, run } of cases) it.live(name, () => run)
})

it.effect("a snapshot of a database in files has the uncommitted changes, and does not commit them", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const open = structure.databasePort.open(directory)
    const chunks = yield* Effect.gen(function* () {
      const files = yield* open
      yield* commitRow(files)
      addRow(files, 50_000)
      return [...structure.snapshot(files.state)]
    }).pipe(Effect.scoped)
    assert.lengthOf(inMemory([], CopyFormat.unwrap(chunks)).all`SELECT id FROM rows`, 2)
    assert.strictEqual(countRows(yield* open), 1)
  })
)
