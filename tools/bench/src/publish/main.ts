/**
 * The command `pnpm docs:performance`. From the measurements in docs/measurements, it rewrites the tables in
 * README.md and docs/PERFORMANCE.md, and draws the charts in docs/charts. If a case has too few recorded
 * runs, it fails before it has changed any file.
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
  const recorded = yield* Recorded.read(Published.measurementsFolder)
  for (const page of Published.pages) {
    const file = NodePath.join(Published.root, page)
    const markdown = yield* fs.readFileString(file)
    yield* fs.writeFileString(file, Published.fillTables(markdown, recorded))
  }
  for (const [name, chart] of Object.entries(Published.toCharts(recorded))) {
    const file = NodePath.join(Published.root, "docs/charts", `${name}.svg`)
    const svg = yield* Effect.promise(() => Chart.toSvg(chart))
    yield* fs.writeFileString(file, svg)
  }
})

Command.make("docs:performance", {}, () => publish).pipe(
  Command.withDescription("Rewrite the tables and charts of the documentation from docs/measurements"),
  Command.run({ version: "0.0.0" }),
  Effect.provide(NodeServices.layer),
  NodeRuntime.runMain
)
