/**
 * Runs a very short `pnpm bench postgres` with real servers on both sides, so it needs PostgreSQL. It tests
 * that the scenario works, and not how fast either side is. The scenario itself fails if its _audit_ finds
 * that the tables of a side don't match the writes that were acknowledged, or if a workflow has a wrong
 * result.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as TestConsole from "effect/testing/TestConsole"
import * as ProcessUsage from "../src/cluster/ProcessUsage.ts"
import * as Cli from "../src/Cli.ts"

/**
 * The rows that compare a ratio with a budget: eight loads, two of them again with stored functions, the
 * restart, the writes while live queries are open, the two cases with lanes, and five rows about workflows.
 */
const rowsWithBudget = 8 + 2 + 1 + 1 + 2 + 5

it.live(
  "a short comparison with PostgreSQL passes its audit, prints each case, and leaves no files or processes",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped()
      // If the test runs as root, PostgreSQL runs as another user, who must be able to enter the directory.
      yield* fs.chmod(directory, 0o711)
      const childrenBefore = ProcessUsage.findChildren([process.pid])

      yield* Cli.run(["postgres", "--quick", "--seconds", "0.1", "--directory", directory])

      // The last thing that the CLI prints has all the tables.
      const tables = String((yield* TestConsole.logLines).at(-1))
      // So short a run may meet or miss a budget, so any verdict will do.
      const verdicts = tables.match(/: (met|\*\*missed|not measured)/g) ?? []
      assert.lengthOf(verdicts, rowsWithBudget, tables)
      // This row has 64 callers, and the operations per second of both sides.
      assert.match(tables, /\| transfer, stored function \| 64 \| [\d,]+ \/ [\d,]+ \|/)
      assert.match(tables, /\| jobs\/s, 1,000 lanes \| [\d,]+ \| [\d,]+ \|/)
      assert.match(tables, /\| workflows of 3 steps per second, 64 callers \| [\d,]+ \| [\d,]+ \|/)
      assert.match(tables, /\| DBOS \| [\d.]+ \| [\d.]+ \|/)
      // With --quick, these cases have 30 subscribers and one round.
      assert.match(tables, /\| live fan-out, subscribers 30 \| 1 \| \d/)
      assert.match(tables, /\| live reconnect, subscribers 30 \| 1 \| \d/)

      assert.deepStrictEqual(yield* fs.readDirectory(directory), [])
      const childrenAfter = ProcessUsage.findChildren([process.pid])
      assert.includeMembers([...childrenBefore], [...childrenAfter])
    }).pipe(Effect.provide([NodeServices.layer, TestConsole.layer]))
)
