/** The binary on a runtime that it does not support. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"

/** A module that changes what the binary learns about its runtime. */
const imitate = (versions: Readonly<Record<string, string>>) =>
  `data:text/javascript,${encodeURIComponent(
    `Object.defineProperty(process, "versions", { value: { ...process.versions, ...${JSON.stringify(versions)} } })`
  )}`

for (const [runtime, versions] of [
  ["Bun 1.5.0, and Node 22.19", { bun: "1.5.0" }],
  ["Deno 2.9.6, and Node 22.19", { deno: "2.9.6" }],
  ["Node 20.20.2, and 22.19", { node: "20.20.2" }]
] as const)
  Command.scenario(`the binary does nothing and names the runtime that it needs: this is ${runtime}`, () =>
    Effect.gen(function* () {
      const ended = yield* Command.run(["--version"], "", { preload: imitate(versions) })
      expect(ended).toEqual({
        code: 1,
        stdout: "",
        stderr: expect.stringContaining(`effect-raft: this is ${runtime} or newer is needed`) as string
      })
    })
  )
