/**
 * The command `pnpm docs:performance`. From the measurements in docs/measurements, it rewrites the tables in
 * `Published.pages`, and draws the charts in docs/charts. Given the names of scenarios, it rewrites only
 * their tables and charts. If a case has too few recorded runs, it fails before it has changed any file.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import { repositoryRoot } from "../cluster/Program.ts"
import type { Measurement } from "../Measurement.ts"
import { publishedFolder } from "../MeasurementFile.ts"
import * as Chart from "./Chart.ts"
import * as Published from "./Published.ts"
import * as Recorded from "./Recorded.ts"

const publish = Effect.fnUntraced(function* (
  scenario: Recorded.Scenario,
  measurements: ReadonlyArray<Measurement>
) {
  const fs = yield* FileSystem.FileSystem
  const tables = Published.toTables(scenario, measurements)
  for (const page of Published.pages) {
    const file = NodePath.join(repositoryRoot, page)
    const markdown = yield* fs.readFileString(file)
    yield* fs.writeFileString(file, Published.fillTables(markdown, tables))
  }
  for (const [name, chart] of Object.entries(Published.toCharts(scenario, measurements))) {
    const file = NodePath.join(repositoryRoot, "docs/charts", `${name}.svg`)
    const svg = yield* Effect.promise(() => Chart.toSvg(chart))
    yield* fs.writeFileString(file, svg)
  }
})

const publishAll = Effect.fnUntraced(function* (scenarios: ReadonlyArray<Recorded.Scenario>) {
  const recorded = yield* Effect.forEach(scenarios, (scenario) => Recorded.read(publishedFolder, scenario))
  yield* Effect.forEach(scenarios, (scenario, index) => publish(scenario, recorded[index]!))
})

const names = Argument.Literals("scenario", Recorded.scenarios).pipe(
  Argument.withDescription("What to publish; all by default"),
  Argument.variadic()
)

Command.make("docs:performance", { names }, (input) =>
  publishAll(input.names.length === 0 ? Recorded.scenarios : input.names)
).pipe(
  Command.withDescription("Rewrite the tables and charts of the documentation from docs/measurements"),
  Command.run({ version: "0.0.0" }),
  Effect.provide(NodeServices.layer),
  NodeRuntime.runMain
)
