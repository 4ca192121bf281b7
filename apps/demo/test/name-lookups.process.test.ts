/** A command with an endpoint whose name server does not answer. */
import { execFileSync } from "node:child_process"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"

Command.scenario(
  "a command looks up a hanging name once, and exits with its own code without waiting for it",
  () =>
    Effect.gen(function* () {
      const pipe = NodePath.join(yield* Command.temporaryDirectory, "pipe")
      execFileSync("mkfifo", [pipe])
      const { code, stderr } = yield* Command.run(
        ["get", "k", "--timeout", "2000", "-e", "http://dead.test:7101,http://dead.test:7102"],
        "",
        { preload: NodePath.join(import.meta.dirname, "HangingLookup.ts"), env: { HANGING_PIPE: pipe } }
      )
      expect([code, stderr.match(/\[lookup]/g)?.length]).toEqual([3, 1])
      // The two waits add up to the timeout.
      expect(stderr).toMatch(/within 1000 ms.*Before that, no endpoint named its cluster within 1000 ms/)
    })
)
