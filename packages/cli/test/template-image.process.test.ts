/** Runs the step of the template's Dockerfile that fills the compile cache, without a container. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Command from "../../../tests/support/Command.ts"

const dockerfile = NodeFs.readFileSync(`${Command.root}/examples/shop/Dockerfile`, "utf8")
const step = /^RUN (.*process\.exit.*)$/m.exec(dockerfile.replaceAll("\\\n", ""))![1]!

describe.runIf(process.platform === "linux")("the build of the template's image", () => {
  Command.scenario("caches the application without running it, even if an optional package is missing", () =>
    Effect.gen(function* () {
      const app = yield* Command.temporaryDirectory
      NodeFs.writeFileSync(`${app}/main.mjs`, 'console.log("has run"); await import("./a.mjs")')
      NodeFs.writeFileSync(`${app}/a.mjs`, 'import "an-optional-package"')
      const cache = `${app}/compile-cache`
      const env = {
        PATH: `${NodePath.dirname(process.execPath)}:${process.env["PATH"]}`,
        NODE_COMPILE_CACHE: cache
      }
      const script = step.replaceAll("/app/", `${app}/`).replace("effect-raft --help", "true")

      const { status, stderr, stdout } = spawnSync("sh", ["-c", script], { env, encoding: "utf8" })
      expect(status, stderr).toBe(0)
      expect(stdout).toBe(`${app}/a.mjs may be missing from the compile cache\n`)
      expect(NodeFs.globSync(`${cache}/*/*`)).not.toEqual([])
    })
  )
})
