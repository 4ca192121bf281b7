/**
 * Runs the demo and `effect-raft up` as real processes on a simulated Windows. They run on Linux, but
 * tools/vitest/SimulatedWindows.ts makes Node refuse what Windows refuses, and their PATH has neither `sh`
 * nor any other program.
 */
import { readdirSync, writeFileSync } from "node:fs"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { root, run, scenario, start, temporaryDirectory } from "../support/Command.ts"

/** The options that start a process on the simulated Windows. Its child processes inherit the variables. */
const onWindows = {
  shell: 'PATH=/nowhere exec "$@"',
  env: {
    NODE_OPTIONS: `--import ${new URL("../../tools/vitest/SimulatedWindows.ts", import.meta.url).href}`
  }
}

// The simulation reads /proc.
describe.runIf(process.platform === "linux")("on a simulated Windows", () => {
  scenario("the demo kills its leader, and loses no write", () =>
    Effect.gen(function* () {
      const program = `${root}/apps/demo/src/main.ts`
      // The demo checks its writes itself, including the one that it reads from its standard input.
      const { code, stdout } = yield* run([], "a=1\n", { ...onWindows, program })
      expect([code, stdout]).toEqual([0, expect.stringContaining("all checks passed")])
    })
  )

  scenario("`up` runs a node of the shop example, refuses to pause it, and shuts it down cleanly", () =>
    Effect.gen(function* () {
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
      const directory = yield* temporaryDirectory

      // Start one node. Because it runs from the sources, it builds its dashboard in a child process. The
      // bundler there must load its binary for Linux, so a wrapper keeps the simulation from being inherited.
      const program = `${yield* temporaryDirectory}/shop.mjs`
      const shop = new URL("../../examples/shop/src/node.ts", import.meta.url).href
      writeFileSync(program, `delete process.env.NODE_OPTIONS; await import("${shop}")`)
      const clusterFlags = ["--nodes", "1", "--directory", directory, "--base-port", `${base}`]
      const up = yield* start(["up", "--program", program, ...clusterFlags], "", onWindows)
      yield* up.waitForOutput(/^n1 .* Leader /m)

      // Ask the dashboard of `up` to pause the node, which needs a signal that Windows lacks.
      const dashboardPort = base + 100
      const answer = yield* Effect.promise(() =>
        fetch(`http://127.0.0.1:${dashboardPort}/faults`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ _tag: "Pause", node: "n1" })
        }).then((response) => response.text())
      )
      expect(answer).toContain("On Windows, a node cannot be paused")

      // SQLite removes its WAL file when the database is closed. If `up` killed the node, the file would
      // stay.
      expect(readdirSync(`${directory}/n1`)).toContain("state.0.db-wal")
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
      expect(readdirSync(`${directory}/n1`)).not.toContain("state.0.db-wal")
    })
  )
})
