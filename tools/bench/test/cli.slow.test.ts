import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as TestConsole from "effect/testing/TestConsole"
import * as Cli from "../src/Cli.ts"

it.effect.each([
  {
    mistake: "--json in a folder that does not exist",
    args: ["--json", "DIR/no/runs.jsonl"],
    message: /runs.jsonl cannot be written/
  },
  {
    mistake: "--json with a file of other lines",
    args: ["--json", "DIR/notes.txt"],
    message: /Line 2 of .*notes.txt is no measurement/
  },
  {
    mistake: "--json with --quick",
    args: ["--quick", "--json", "DIR/runs.jsonl"],
    message: /would count as a real run/
  },
  { mistake: "--before without a checkout", args: ["--before", "DIR"], message: /expected a checkout/ }
])("$mistake is refused before anything is measured or written", ({ args, message }) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const directory = yield* fs.makeTempDirectoryScoped()
    yield* fs.writeFileString(`${directory}/notes.txt`, "\nbuy milk\n")
    const given = ["regions", "--directory", "DIR", ...args].map((arg) => arg.replace("DIR", directory))

    yield* Effect.flip(Cli.run(given))

    expect((yield* TestConsole.errorLines).join("\n")).toMatch(message)
    expect(yield* TestConsole.logLines).toEqual([])
    expect(yield* fs.readDirectory(directory)).toEqual(["notes.txt"])
    expect(yield* fs.readFileString(`${directory}/notes.txt`)).toBe("\nbuy milk\n")
  }).pipe(Effect.provide(NodeServices.layer))
)
