/** `rebuild-check.test.ts` tests what the models predict. */
import { assert, it, vi } from "@effect/vitest"
import { DatabaseSync } from "node:sqlite"
import * as Counters from "../../src/internal/sql/Counters.ts"
import * as SchemaModel from "../../src/internal/sql/SchemaModel.ts"

it("a model is closed if a row can't be copied into it", () => {
  using db = new DatabaseSync(":memory:")
  // The name is not valid JSON, so the generated column fails for this row.
  db.exec(`CREATE TABLE guests (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT);
    INSERT INTO guests (name) VALUES ('ann'); ALTER TABLE guests ADD age AS (name ->> 'age')`)
  // The model is not returned, so the test finds it as the only other connection that runs a script.
  using exec = vi.spyOn(DatabaseSync.prototype, "exec")

  assert.isUndefined(SchemaModel.makeWithNewestRows(db, Counters.read(db)))
  const model = exec.mock.contexts.find((connection) => connection !== db) as DatabaseSync
  assert.isFalse(model.isOpen)
})
