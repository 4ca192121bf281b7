/**
 * The CLI with an endpoint whose name server never answers. The CLI is a real process, into which
 * support/HangingLookup.ts is preloaded. That module makes each lookup of `dead.test` hang, and prints
 * "[lookup]" to standard error for it.
 */
import { execFileSync } from "node:child_process"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ExitCode from "../src/ExitCode.ts"
import * as Command from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as Serving from "../../../tests/support/Serving.ts"

/** The options for a process in which `dead.test` hangs. A lookup blocks by opening the named pipe. */
const hangingLookup = Effect.map(Command.temporaryDirectory, (directory) => {
  const pipe = NodePath.join(directory, "pipe")
  execFileSync("mkfifo", [pipe])
  return {
    preload: NodePath.join(import.meta.dirname, "support/HangingLookup.ts"),
    env: { HANGING_PIPE: pipe }
  }
})

Command.scenario("`get` reads from the second endpoint while the lookup of the first one hangs", () =>
  Effect.gen(function* () {
    const [spec] = yield* Serving.nodeSpecs(1)
    yield* Serving.serve(spec!)
    yield* Http.put(spec!.url, "k", "v")
    const args = ["get", "k", "-e", `http://dead.test:7101,${spec!.url}`]
    const { code, stdout } = yield* Command.run(args, "", yield* hangingLookup)
    expect([code, stdout]).toEqual([0, "v"])
  })
)

Command.scenario(
  "if all endpoints have the same hanging name, `get` looks it up once, and exits at its timeout",
  () =>
    Effect.gen(function* () {
      const { code, stderr } = yield* Command.run(
        ["get", "k", "--timeout", "2000", "-e", "http://dead.test:7101,http://dead.test:7102"],
        "",
        yield* hangingLookup
      )
      expect(code).toBe(ExitCode.unavailable)
      expect(stderr.match(/\[lookup]/g)).toHaveLength(1)
      // The CLI first waits for an endpoint to report its cluster, and then for the read. Both waits together
      // take only the timeout of 2000 ms.
      expect(stderr).toMatch(/within 1000 ms.*Before that, no endpoint reported its cluster within 1000 ms/)
    })
)
