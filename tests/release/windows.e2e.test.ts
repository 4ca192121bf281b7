/** The demo and `up` with the refusals of Windows, and without `sh` or any other program on the PATH. */
import { readdirSync, writeFileSync } from "node:fs"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { compileCache, root, run, scenario, start, temporaryDirectory } from "../support/Command.ts"

const onWindows = {
  shell: 'PATH=/nowhere exec "$@"',
  env: {
    NODE_COMPILE_CACHE: compileCache,
    NODE_OPTIONS: `--import ${new URL("../../tools/vitest/SimulatedWindows.ts", import.meta.url).href}`
  }
}

// The simulation reads /proc.
describe.runIf(process.platform === "linux")("on a simulated Windows", () => {
  scenario("the demo kills its leader, and loses no write", () =>
    Effect.gen(function* () {
      const program = `${root}/apps/demo/src/main.ts`
      const { code, stdout } = yield* run([], "a=1\n", { ...onWindows, program })
      expect([code, stdout]).toEqual([0, expect.stringContaining("all checks passed")])
    })
  )

  scenario("up runs the shop, refuses to pause it, and stops it in order", () =>
    Effect.gen(function* () {
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
      const directory = yield* temporaryDirectory
      // A node from the sources builds its dashboard in another process, whose bundler must load its binary
      // for Linux.
      const program = `${yield* temporaryDirectory}/shop.mjs`
      const shop = new URL("../../examples/shop/src/node.ts", import.meta.url).href
      writeFileSync(program, `delete process.env.NODE_OPTIONS; await import("${shop}")`)
      const place = ["--nodes", "1", "--directory", directory, "--base-port", `${base}`]
      const up = yield* start(["up", "--program", program, ...place], "", onWindows)
      yield* up.waitForOutput(/^n1 .* Leader /m)
      const answer = yield* Effect.promise(() =>
        fetch(`http://127.0.0.1:${base + 100}/faults`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ _tag: "Pause", node: "n1" })
        }).then((response) => response.text())
      )
      expect(answer).toContain("On Windows, a node cannot be paused")
      expect(readdirSync(`${directory}/n1`)).toContain("state.0.db-wal")
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
      // SQLite removes its WAL when it is closed.
      expect(readdirSync(`${directory}/n1`)).not.toContain("state.0.db-wal")
    })
  )
})
