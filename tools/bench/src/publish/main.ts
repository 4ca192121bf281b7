/**
 * `pnpm docs:performance`: rewrites the tables of the README and of PERFORMANCE.md, and draws docs/charts.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Chart from "./Chart.ts"
import * as Published from "./Published.ts"
import * as Recorded from "./Recorded.ts"

const publish = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const all = yield* Recorded.read(Published.measurementsFolder)
  for (const page of Published.pages) {
    const file = NodePath.join(Published.root, page)
    yield* fs.writeFileString(file, Published.fillTables(yield* fs.readFileString(file), all))
  }
  for (const [name, chart] of Object.entries(Published.toCharts(all))) {
    const file = NodePath.join(Published.root, "docs/charts", `${name}.svg`)
    yield* fs.writeFileString(file, yield* Effect.promise(() => Chart.toSvg(chart)))
  }
})

Command.make("docs:performance", {}, () => publish).pipe(
  Command.withDescription("Rewrite the tables and charts of the documentation from docs/measurements"),
  Command.run({ version: "0.0.0" }),
  Effect.provide(NodeServices.layer),
  NodeRuntime.runMain
)
