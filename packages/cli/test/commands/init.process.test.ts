/** The version of Node in a new project. `packed.e2e.test.ts` installs and runs such projects. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import workspace from "../../../../package.json" with { type: "json" }
import manifest from "../../package.json" with { type: "json" }
import { run, scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"

const libraries = readdirSync(`${import.meta.dirname}/../../..`)
  .filter((name) => name !== "cli")
  .map((name) => `effect-raft-${name}`)

for (const [installed, tested] of [
  ["24.17.2", "24.17.2"],
  ["22.19.0", workspace.optionalDependencies.node]
])
  scenario(`with Node ${installed}, init pins the image to ${tested}, on which the project's tests run`, () =>
    Effect.gen(function* () {
      const folder = yield* temporaryDirectory
      writeFileSync(`${folder}/node`, `#!/bin/sh\necho v${installed}\n`, { mode: 0o755 })
      for (const name of ["effect-raft", ...libraries])
        writeFileSync(`${folder}/${name}-${manifest.version}.tgz`, "")
      yield* run(["init", `${folder}/shop`, "--packages", folder], "", {
        shell: `PATH="${folder}" exec "$@"`
      })
      const read = (name: string) => readFileSync(`${folder}/shop/${name}`, "utf8")
      expect(/"node": "(.*)"/.exec(read("package.json"))?.[1] ?? installed).toBe(tested)
      expect(read("Dockerfile")).toContain(`\nFROM node:${tested}-slim\n`)
    })
  )
