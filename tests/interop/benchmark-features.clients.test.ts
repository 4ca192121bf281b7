/**
 * Runs the features of `pnpm bench compare` once, so it needs etcd and etcdctl. It tests that they work, and
 * not how fast they are. Each job fails the scenario if a server has not done its work.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as TestConsole from "effect/testing/TestConsole"
import { delimiter, dirname } from "node:path"
import * as Budget from "../../tools/bench/src/Budget.ts"
import * as Cli from "../../tools/bench/src/Cli.ts"
import * as Programs from "./Programs.ts"

it.live(
  "each feature is measured at both sizes on our server and on etcd",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped()
      // The benchmark looks for etcd on the PATH, to which .ci/install-clients does not add its folder.
      vi.stubEnv("PATH", `${dirname(Programs.find("etcd"))}${delimiter}${process.env["PATH"]}`)

      yield* Cli.run(["compare", "--quick", "--only", "feature", "--directory", directory])

      // The last thing that the CLI prints has the table. These rows have a time for both sides.
      const table = String((yield* TestConsole.logLines).at(-1))
      const rows = table.match(/, ms \| [\d,]+ \| [\d,]+ \|/g)
      // One more row compares the CLI with `node -e 0`.
      expect(rows, table).toHaveLength(Budget.featureCases.length + 1)
    }).pipe(Effect.provide([NodeServices.layer, TestConsole.layer])),
  300_000
)
