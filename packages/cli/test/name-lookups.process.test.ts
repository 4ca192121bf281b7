/** A command with an endpoint whose name server does not answer. */
import { execFileSync } from "node:child_process"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const hangingLookup = Effect.map(Command.temporaryDirectory, (directory) => {
  const pipe = NodePath.join(directory, "pipe")
  execFileSync("mkfifo", [pipe])
  return {
    preload: NodePath.join(import.meta.dirname, "support/HangingLookup.ts"),
    env: { HANGING_PIPE: pipe }
  }
})

Command.scenario("a command reads from the next endpoint while the lookup of the first one hangs", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    yield* Serving.serve(place!)
    yield* Http.put(place!.url, "k", "v")
    const args = ["get", "k", "-e", `http://dead.test:7101,${place!.url}`]
    const { code, stdout } = yield* Command.run(args, "", yield* hangingLookup)
    expect([code, stdout]).toEqual([0, "v"])
  })
)

Command.scenario(
  "a command looks up a hanging name once, and exits with its own code without waiting for it",
  () =>
    Effect.gen(function* () {
      const { code, stderr } = yield* Command.run(
        ["get", "k", "--timeout", "2000", "-e", "http://dead.test:7101,http://dead.test:7102"],
        "",
        yield* hangingLookup
      )
      expect([code, stderr.match(/\[lookup]/g)?.length]).toEqual([3, 1])
      // The two waits add up to the timeout.
      expect(stderr).toMatch(/within 1000 ms.*Before that, no endpoint reported its cluster within 1000 ms/)
    })
)
