/** `effect-raft demo` without a terminal: its story, and the keys that it reads from standard input. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Patient from "../../../../tools/vitest/Patient.ts"
import { mainModule, run, scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"

describe("the story", () => {
  scenario("kills the leader, and then reads exactly the given keys, also where a proxy is set", () =>
    Effect.gen(function* () {
      const env = { HTTP_PROXY: "http://127.0.0.1:9", NODE_USE_ENV_PROXY: "1", NO_PROXY: "example.com" }
      // From the sources, as `pnpm demo` runs it.
      const { code, stdout } = yield* run(["demo", ...Patient.flagsFor(3)], "a=1\nb=2\n", {
        env,
        program: mainModule
      })
      expect(stdout).toMatch(/write +2 keys from standard input/)
      expect(stdout).toMatch(/a = "1", revision \d+\n.*b = "2", revision \d+\n/)
      expect(stdout).toMatch(
        /elect +(n\d) is the leader in term \d+[^]*kill +\1, the leader[^]*\1 was killed by SIGKILL/
      )
      expect(stdout.match(/read +2 of 2 from n\d are as written/g)).toHaveLength(3)
      expect(stdout.trimEnd()).toMatch(/all checks passed$/)
      expect(code).toBe(0)
    })
  )

  scenario("refuses a line that is not key=value before it starts anything", () =>
    Effect.gen(function* () {
      const { code, stdout, stderr } = yield* run(["demo"], "a=1\nnonsense\n")
      expect(stderr).toBe('effect-raft: Line 2 of standard input is not key=value: "nonsense"\n')
      expect(stdout).toBe("")
      expect(code).toBe(2)
    })
  )

  scenario("reports a failure and the path of the logs", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* temporaryDirectory
      yield* fs.writeFileString(`${directory}/n2`, "where a directory should be")
      const { code, stdout, stderr } = yield* run(["demo", "--directory", directory])
      expect(stdout).toMatch(/FAILED: Node n2 did not start: exited with code 2: .*--directory/)
      expect(stdout).not.toContain("all checks passed")
      expect(stderr).toMatch(/these checks failed:\n +Node n2 did not start/)
      expect(stderr).toContain(`${directory}/*.log`)
      expect(code).toBe(1)
    })
  )
})
