/**
 * Tests `effect-raft chaos`, which starts a cluster of real processes, injects faults while clients use it,
 * and then checks whether the clients' results are linearizable. The last test puts a bug into the nodes, to
 * show that this check can fail.
 */
import { resolve } from "node:path"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { mainModule, run, scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as DashboardClient from "../support/DashboardClient.ts"

/** A module that makes a node answer each read as if the key had never been written. */
const staleReads = resolve(import.meta.dirname, "StaleReads.ts")

describe("chaos", () => {
  for (const api of ["native", "etcd"])
    scenario(`finds the results of ${api} clients linearizable although nodes are killed or paused`, () =>
      Effect.gen(function* () {
        // The faults come one at a time, in a random order, so this short run may have only one of the two.
        const flags = ["--nodes", "3", "--duration", "3s", "--faults", "kill,pause", "--api", api, "--json"]
        const { code, stderr, stdout } = yield* run(["chaos", ...flags])
        expect([stderr, code]).toEqual(["", 0])
        const report = JSON.parse(stdout) as Record<string, unknown>
        expect(report).toMatchObject({ verdict: "linearizable", counterexample: [] })
        expect(report["acknowledgedWrites"]).toBeGreaterThan(0)
      })
    )

  scenario("serves a dashboard that shows the cluster, but can neither inject a fault nor write a key", () =>
    Effect.gen(function* () {
      const chaos = yield* start(["chaos", "--nodes", "3", "--duration", "1s", "--faults", "transfer"])
      yield* chaos.waitForOutput(/in a browser: \S+\n/)
      const url = /in a browser: (\S+)/.exec(chaos.stdout())![1]!

      // `DashboardClient` stands in for the browser. The server first describes itself in a "hello", and then
      // sends frames with the state of the cluster.
      const page = yield* DashboardClient.open(url)
      yield* page.until((frame) => frame)
      expect(page.hello()).toMatchObject({ servedBy: null, hasFaults: false, isReadOnly: true })
      const answer = yield* Http.request("PUT", `${url}/kv/a`)
      expect([answer.status, answer.text]).toEqual([403, expect.stringContaining("ReadOnly")])
      const kill = yield* DashboardClient.post(
        `${url}/faults`,
        { "content-type": "application/json" },
        { _tag: "Kill", node: "n1" }
      )
      expect(kill).toMatchObject({ status: 403, json: { error: "ReadOnly" } })
    })
  )

  scenario("fails, and prints a read that misses a write, if the nodes answer reads from an old state", () =>
    Effect.gen(function* () {
      // The nodes inherit NODE_OPTIONS. `staleReads` edits a source file as it is loaded, so the CLI must run
      // from its sources (`mainModule`), and not from the bundle.
      const env = { NODE_OPTIONS: `--import=${staleReads}`, TMPDIR: yield* temporaryDirectory }
      // A run ends with a read of each key, so one acknowledged write is enough, whatever the timing.
      const flags = ["--nodes", "3", "--duration", "1s", "--faults", "cut", "--seed", "43"]
      const { code, stderr } = yield* run(["chaos", ...flags], "", { env, program: mainModule })
      expect(stderr).toContain("NOT LINEARIZABLE: these ")
      expect(stderr).toMatch(
        /client \d at n\d +(wrote|replaced) [^]*client \d at n\d +(read|found) .*\nThe last read is wrong/
      )
      expect(code).toBe(1)
    })
  )
})
