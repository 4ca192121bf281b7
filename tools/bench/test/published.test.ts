import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Published from "../src/publish/Published.ts"
import * as Recorded from "../src/publish/Recorded.ts"

const recorded = Recorded.read(Published.measurementsFolder)

layer(NodeServices.layer)((it) => {
  it.effect.each(Published.pages)(
    "the tables of %s are those of the recorded runs (pnpm docs:performance)",
    (page) =>
      Effect.gen(function* () {
        const fs = yield* FileSystem.FileSystem
        const markdown = yield* fs.readFileString(NodePath.join(Published.root, page))
        expect(markdown).toContain("<!-- measured: ")
        expect(markdown).toBe(Published.fillTables(markdown, yield* recorded))
      })
  )

  it.effect.each(["postgres", "compare", "overload"] as const)(
    "%s has three recorded runs, each a whole one",
    (scenario) =>
      Effect.gen(function* () {
        // Each door of `overload` has its own servers, and so can be measured by itself. The other scenarios
        // have no doors.
        // The large values of `compare` can be measured by themselves too.
        const parts = Map.groupBy((yield* recorded)[scenario], (one) => one.case["values"])
        for (const part of parts.values()) {
          const doors = Map.groupBy(part, (one) => one.case["door"])
          const sizes = Array.from(doors.values(), (measurements) =>
            Array.from(Map.groupBy(measurements, ({ run }) => run).values(), ({ length }) => length)
          )
          const whole = sizes[0]![0]
          for (const runs of sizes) expect(runs).toEqual([whole, whole, whole])
        }
      })
  )

  const without = (pattern: RegExp) => (text: string) =>
    text
      .split("\n")
      .filter((line) => !pattern.test(line))
      .join("\n")

  it.effect.each([
    { flaw: "is missing", scenario: "regions", edit: undefined, message: /"regions 3" in 0 of the 1 runs/ },
    { flaw: "is empty", scenario: "compare", edit: () => "", message: /in 0 of the 3 runs/ },
    {
      flaw: "lacks a run",
      scenario: "postgres",
      edit: without(/"run":3/),
      message: /in 2 of the 3 runs.* pnpm bench postgres --runs 1 --json/
    },
    {
      flaw: "lacks a case",
      scenario: "overload",
      edit: without(/"http","load":3/),
      message: /"door http, load 3" in 0 of/
    },
    {
      flaw: "is cut off",
      scenario: "regions",
      edit: (text: string) => text.slice(0, -9),
      message: /^Line 24 of .* is no measurement/
    }
  ])("nothing is published from a file that $flaw", ({ edit, message, scenario }) =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const folder = yield* fs.makeTempDirectoryScoped()
      yield* fs.copy(Published.measurementsFolder, folder, { overwrite: true })
      const file = NodePath.join(folder, `${scenario}.jsonl`)
      if (edit === undefined) yield* fs.remove(file)
      else yield* fs.writeFileString(file, edit(yield* fs.readFileString(file)))
      const failure = yield* Effect.flip(Recorded.read(folder))
      expect(failure.message).toMatch(message)
      expect(failure.message).toContain(file)
    })
  )
})
