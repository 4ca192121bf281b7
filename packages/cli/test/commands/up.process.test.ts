/**
 * `effect-raft up`: it shows which node dies and how, restarts it if asked to, and leaves no process behind.
 */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as ClusterPlan from "../../src/cluster/ClusterPlan.ts"
import * as Ports from "../../src/cluster/Ports.ts"
import {
  type Running,
  scenario,
  start,
  temporaryDirectory,
  until
} from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as Pages from "../../../../tests/support/Pages.ts"
import { Screen } from "../support/Screen.ts"

const newCluster = Effect.fnUntraced(function* () {
  const directory = yield* temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
  return { directory, base, urlOf: (node: number) => `http://127.0.0.1:${base + 100 + node}` }
})

/** The pid of a node, as soon as the node is leader or follower. */
const pidOf = (up: Running, node: string) =>
  Effect.map(up.waitForOutput(new RegExp(`^${node} .*leader n\\d +pid (\\d+)`, "m")), (match) =>
    Number(match[1])
  )

const isAlive = (pid: number): boolean => {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

const nodes = ["n1", "n2", "n3"]

/** Makes a process take its standard output for a terminal. */
const terminal = "data:text/javascript,Object.assign(process.stdout, { isTTY: true, columns: 80, rows: 24 })"

const three = LongTimeouts.flagsFor(3)
const alone = ["--nodes", "1", ...LongTimeouts.flagsFor(1)]

describe("up", () => {
  scenario(
    "shows that a node was killed, restarts it, stops all on Ctrl-C, and continues with the data",
    () =>
      Effect.gen(function* () {
        const { directory, base, urlOf } = yield* newCluster()
        const flags = ["up", "--directory", directory, "--restart", ...three]
        const up = yield* start([...flags, "--base-port", String(base)])
        const pids = yield* Effect.forEach(nodes, (node) => pidOf(up, node))
        expect(up.stdout()).toContain(urlOf(2))
        expect((yield* Http.requestKey("PUT", urlOf(1), "kept", "by all")).status).toBe(200)

        process.kill(pids[1]!, "SIGKILL")
        yield* up.waitForOutput(/^n2 .* ended: killed by SIGKILL$/m)
        const [, restarted] = yield* up.waitForOutput(/n2 .* ended: [^]*^n2 .*leader n\d +pid (\d+)/m)
        expect(Number(restarted)).not.toBe(pids[1])

        up.kill("SIGINT")
        expect(yield* up.ended).toBe(0)
        expect(up.stdout()).toMatch(/stopping\nall nodes have stopped\n$/)
        expect([...pids, Number(restarted)].filter(isAlive)).toEqual([])

        const again = yield* start(flags)
        yield* Effect.forEach(nodes, (node) => pidOf(again, node))
        expect((yield* Http.requestKey("GET", urlOf(3), "kept")).text).toBe("by all")
      })
  )

  scenario("starts its nodes without the certificate that the environment names", () =>
    Effect.gen(function* () {
      const { directory, base, urlOf } = yield* newCluster()
      const env = {
        EFFECT_RAFT_TLS_CERT: "me.crt",
        EFFECT_RAFT_TLS_KEY: "me.key",
        EFFECT_RAFT_TLS_CA: "ca.crt"
      }
      const up = yield* start(["up", "--directory", directory, "--base-port", String(base), ...alone], "", {
        env
      })
      yield* pidOf(up, "n1")
      expect((yield* Http.requestKey("PUT", urlOf(1), "plain", "text")).status).toBe(200)
    })
  )

  scenario("replaces the nodes' lines on a terminal, and gives the cursor back after Ctrl-C", () =>
    Effect.gen(function* () {
      const { directory, base } = yield* newCluster()
      const flags = ["up", "--directory", directory, "--base-port", String(base), ...three]
      const up = yield* start(flags, "", { preload: terminal, env: { TERM: "xterm" } })
      yield* up.waitForOutput(/n\d leads\. One more node may fail\./)
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
      const screen = new Screen(80, 24)
      screen.write(up.stdout())
      expect(screen.text).toMatch(/^n\d leads\..*\nn1 .*\nn2 .*\nn3 .*\nstopping\nall nodes have stopped$/m)
      expect(screen.text.match(/^n1 {2}/gm)).toHaveLength(1)
      expect(screen.isCursorShown).toBe(true)
    })
  )

  scenario("ends its nodes when it is killed itself, also a paused one", () =>
    Effect.gen(function* () {
      const { directory, base } = yield* newCluster()
      const up = yield* start(["up", "--directory", directory, "--base-port", String(base), ...three])
      const pids = yield* Effect.forEach(nodes, (node) => pidOf(up, node))
      const paused = yield* Pages.post(
        `http://127.0.0.1:${base + 100}/faults`,
        { "content-type": "application/json" },
        { _tag: "Pause", node: "n2" }
      )
      expect(paused.status).toBe(204)
      up.kill("SIGKILL")
      expect(yield* up.ended).toBe("SIGKILL")
      yield* until(Effect.sync(() => !pids.some(isAlive)))
    })
  )

  scenario("continues when each node was killed and started again, one after the other", () =>
    Effect.gen(function* () {
      const { directory, base } = yield* newCluster()
      const up = yield* start(["up", "--directory", directory, "--base-port", String(base), ...alone])
      yield* pidOf(up, "n1")
      for (const _tag of ["Kill", "Start"]) {
        const headers = { "content-type": "application/json" }
        const { status } = yield* Pages.post(`http://127.0.0.1:${base + 100}/faults`, headers, {
          _tag,
          node: "n1"
        })
        expect(status).toBe(204)
      }
      yield* up.waitForOutput(/term 2 +leader n1/)
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
    })
  )

  scenario("ends when all nodes have exited", () =>
    Effect.gen(function* () {
      const { directory, base } = yield* newCluster()
      const up = yield* start(["up", "--directory", directory, "--base-port", String(base), ...alone])
      process.kill(yield* pidOf(up, "n1"), "SIGKILL")
      expect(yield* up.ended).toBe(1)
      expect(up.stdout()).toMatch(/^n1 .* ended: killed by SIGKILL$/m)
      expect(up.stderr()).toContain("all nodes have exited")
    })
  )
})
