/** `effect-raft chaos` on real processes, also with a bug in them. */
import { resolve } from "node:path"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { mainModule, run, scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Pages from "../support/Pages.ts"

const staleReads = resolve(import.meta.dirname, "StaleReads.ts")

describe("chaos", () => {
  for (const api of ["native", "etcd"])
    scenario(`finds the results of ${api} clients linearizable although nodes are killed and paused`, () =>
      Effect.gen(function* () {
        const flags = ["--nodes", "3", "--duration", "3s", "--faults", "kill,pause", "--api", api, "--json"]
        const { code, stderr, stdout } = yield* run(["chaos", ...flags])
        expect([stderr, code]).toEqual(["", 0])
        const report = JSON.parse(stdout) as Record<string, unknown>
        expect(report).toMatchObject({ verdict: "linearizable", counterexample: [] })
        expect(report["acknowledgedWrites"]).toBeGreaterThan(0)
      })
    )

  scenario("shows the cluster in a browser, which can neither break it nor write", () =>
    Effect.gen(function* () {
      const chaos = yield* start(["chaos", "--nodes", "3", "--duration", "1s", "--faults", "transfer"])
      yield* chaos.waitForOutput(/in a browser: \S+\n/)
      const url = /in a browser: (\S+)/.exec(chaos.stdout())![1]!
      const page = yield* Pages.open(url)
      yield* page.until((frame) => frame)
      expect(page.hello()).toMatchObject({ servedBy: null, hasFaults: false, isReadOnly: true })
      const answer = yield* Http.request("PUT", `${url}/kv/a`)
      expect([answer.status, answer.text]).toEqual([403, expect.stringContaining("ReadOnly")])
    })
  )

  scenario("shows a read that misses a write, if the nodes answer from an old state", () =>
    Effect.gen(function* () {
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
