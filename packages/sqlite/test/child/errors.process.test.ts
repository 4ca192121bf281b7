/** What the node learns about an error in its child process. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as Child from "../../src/internal/child/Child.ts"
import { temporaryDirectory } from "../support/Files.ts"

it.live("a result that is too large is told apart from other errors", () =>
  Effect.gen(function* () {
    const path = join(yield* temporaryDirectory, "state.db")
    const db = new DatabaseSync(path)
    db.exec("CREATE TABLE raft_position (checksum)")
    db.close()
    const child = yield* Child.start
    yield* child.call("openSnapshot", { path, nowMillis: 0, floorBytes: 0 })
    const failureOf = (text: string) =>
      Effect.flip(child.call("compute", { text, values: [], isFirstOnly: false }))
    const manyRows = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000000) SELECT i FROM n"
    assert.propertyVal(yield* failureOf(manyRows), "isResultTooLarge", true)
    assert.propertyVal(yield* failureOf("SELECT * FROM missing"), "isResultTooLarge", false)
  })
)
