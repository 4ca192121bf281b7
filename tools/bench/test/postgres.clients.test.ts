import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as TestConsole from "effect/testing/TestConsole"
import * as ProcessUsage from "../src/cluster/ProcessUsage.ts"
import * as Cli from "../src/Cli.ts"

it.live(
  "a short comparison with PostgreSQL passes its audit, prints each case, and leaves nothing behind",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped()
      // Under root, PostgreSQL runs as another user.
      yield* fs.chmod(directory, 0o711)
      const children = ProcessUsage.findChildren([process.pid])

      yield* Cli.run(["postgres", "--quick", "--seconds", "0.1", "--directory", directory])

      const tables = String((yield* TestConsole.logLines).at(-1))
      // Ten loads, the restart, and the writes beside live queries have a ratio. Any verdict will do.
      assert.lengthOf(tables.match(/: (met|\*\*missed|not measured)/g) ?? [], 12, tables)
      assert.match(tables, /\| transfer, stored function \| 64 \| [\d,]+ \/ [\d,]+ \|/)
      assert.match(tables, /\| live fan-out, subscribers 30 \| 1 \| \d/)
      assert.match(tables, /\| live reconnect, subscribers 30 \| 1 \| \d/)
      assert.deepStrictEqual(yield* fs.readDirectory(directory), [])
      assert.includeMembers([...children], [...ProcessUsage.findChildren([process.pid])])
    }).pipe(Effect.provide([NodeServices.layer, TestConsole.layer]))
)
