/**
 * The CLI refuses to run on an unsupported runtime. It runs as a real process of Node, in which a preloaded
 * module fakes `process.versions`.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"

/** The URL of a module that adds these entries to `process.versions`, or overwrites them. */
const fakeVersionsModule = (versions: Readonly<Record<string, string>>) =>
  `data:text/javascript,${encodeURIComponent(
    `Object.defineProperty(process, "versions", { value: { ...process.versions, ...${JSON.stringify(versions)} } })`
  )}`

const cases = [
  {
    runtime: "Bun",
    versions: { bun: "1.5.0" },
    message: "this is Bun 1.5.0, and Node 26.1 or newer is needed"
  },
  {
    runtime: "Deno",
    versions: { deno: "2.9.6" },
    message: "this is Deno 2.9.6, and Node 26.1 or newer is needed"
  },
  {
    runtime: "Node 24",
    versions: { node: "24.16.0" },
    message: "this is Node 24.16.0, and 26.1 or newer is needed"
  }
] as const

for (const { message, runtime, versions } of cases)
  Command.scenario(`on ${runtime}, the CLI only says which runtime it needs, and exits with 1`, () =>
    Effect.gen(function* () {
      const ended = yield* Command.run(["--version"], "", { preload: fakeVersionsModule(versions) })
      expect(ended).toEqual({
        code: 1,
        stdout: "",
        stderr: expect.stringContaining(`effect-raft: ${message}`) as string
      })
    })
  )
