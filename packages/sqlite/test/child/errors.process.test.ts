/**
 * Tests what a node learns about an error in the child process that computes its slow SQL statements. An
 * error loses its class on the way between the processes, so the reply must say which kind it was. The test
 * calls a real child process directly.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as Child from "../../src/internal/child/Child.ts"
import { temporaryDirectory } from "../support/Files.ts"

it.live(
  "the child process flags the error for a result that is too large, and not an ordinary SQL error",
  () =>
    Effect.gen(function* () {
      const path = join(yield* temporaryDirectory, "state.db")
      const db = new DatabaseSync(path)
      // `openSnapshot` reads the id of the last commit from this table.
      db.exec("CREATE TABLE raft_position (checksum)")
      db.close()
      const child = yield* Child.start
      yield* child.call("openSnapshot", { path, nowMillis: 0, floorBlocks: 0 })
      const failureOf = (text: string) =>
        Effect.flip(child.call("compute", { text, values: [], isFirstOnly: false }))

      // A statement's result may have at most 100,000 rows.
      const manyRows = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000000) SELECT i FROM n"
      assert.propertyVal(yield* failureOf(manyRows), "isResultTooLarge", true)
      assert.propertyVal(yield* failureOf("SELECT * FROM missing"), "isResultTooLarge", false)
    })
)
