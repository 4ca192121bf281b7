/**
 * Tests that `pnpm bench` rejects invalid flags at once, and not after a run that may take a quarter of an
 * hour. The CLI runs in this process, with a real temporary directory and a test console.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as TestConsole from "effect/testing/TestConsole"
import * as Cli from "../src/Cli.ts"

/** The only file in the directory. Empty lines are skipped, so its first invalid line is line 2. */
const notes = "\nbuy milk\n"

// In `args`, DIR stands for the temporary directory.
it.effect.each([
  {
    flags: "--json in a folder that does not exist",
    args: ["--json", "DIR/no/runs.jsonl"],
    message: /runs.jsonl cannot be written/
  },
  {
    flags: "--json with a file that holds something other than measurements",
    args: ["--json", "DIR/notes.txt"],
    message: /Line 2 of .*notes.txt is no measurement/
  },
  {
    flags: "--json with --quick",
    args: ["--quick", "--json", "DIR/runs.jsonl"],
    message: /would count as a real run/
  },
  {
    flags: "--before with a folder that is no checkout",
    args: ["--before", "DIR"],
    message: /expected a checkout/
  }
])("$flags is refused before anything is measured or written", ({ args, message }) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const directory = yield* fs.makeTempDirectoryScoped()
    yield* fs.writeFileString(`${directory}/notes.txt`, notes)
    const commandLine = ["regions", "--directory", "DIR", ...args].map((arg) => arg.replace("DIR", directory))

    yield* Effect.flip(Cli.run(commandLine))

    expect((yield* TestConsole.errorLines).join("\n")).toMatch(message)
    // Each measurement would have been printed as a line.
    expect(yield* TestConsole.logLines).toEqual([])
    expect(yield* fs.readDirectory(directory)).toEqual(["notes.txt"])
    expect(yield* fs.readFileString(`${directory}/notes.txt`)).toBe(notes)
  }).pipe(Effect.provide(NodeServices.layer))
)
