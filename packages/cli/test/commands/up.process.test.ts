/**
 * Tests `effect-raft up`, which runs a cluster on this host: it shows which node dies and how, restarts it if
 * asked to, and leaves no process behind. `up` and each of its nodes are real processes.
 *
 * When its output is not a terminal, `up` prints a line whenever the state of a node changes. The line begins
 * with the node's id, and the tests wait for such lines. They send SIGINT in place of Ctrl-C.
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
import * as DashboardClient from "../../../../tests/support/DashboardClient.ts"
import { Screen } from "../support/Screen.ts"

/** Reserves a directory and the ports for a cluster of up to three nodes. It starts nothing. */
const prepareCluster = Effect.fnUntraced(function* () {
  const directory = yield* temporaryDirectory
  const basePort = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
  // `up` derives all ports from the base port. The HTTP ports of the nodes follow that of the dashboard.
  const dashboardPort = basePort + 100
  return {
    directory,
    basePort,
    /** The arguments that start `up` with this directory and these ports. */
    upArgs: ["up", "--directory", directory, "--base-port", String(basePort)],
    /** The URL of a node's HTTP API. The number of n1 is 1. */
    urlOf: (nodeNumber: number) => `http://127.0.0.1:${dashboardPort + nodeNumber}`,
    /** Sends the request of a button of the dashboard, which answers with 204 if the action has succeeded. */
    pressButton: (action: "Add" | "Kill" | "Pause" | "Start", node?: string) =>
      DashboardClient.post(
        `http://127.0.0.1:${dashboardPort}/faults`,
        { "content-type": "application/json" },
        { _tag: action, node }
      )
  }
})

/** Waits until `up` shows that the node knows a leader, and returns the pid in that line. */
const awaitPid = (up: Running, node: string) =>
  Effect.map(up.waitForOutput(new RegExp(`^${node} .*leader n\\d +pid (\\d+)`, "m")), (match) =>
    Number(match[1])
  )

/** Signal 0 does nothing to a process, but sending it throws if the process does not exist. */
const isAlive = (pid: number): boolean => {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

const nodeIds = ["n1", "n2", "n3"]

/** A module to preload, which makes a process take its standard output for a terminal. */
const fakeTerminal =
  "data:text/javascript,Object.assign(process.stdout, { isTTY: true, columns: 80, rows: 24 })"

/** Three nodes are the default, so these flags only set the timeouts. */
const threeNodeFlags = LongTimeouts.flagsFor(3)
const oneNodeFlags = ["--nodes", "1", ...LongTimeouts.flagsFor(1)]

describe("up", () => {
  scenario("restarts a killed node, stops all nodes on Ctrl-C, and has the same data at its next start", () =>
    Effect.gen(function* () {
      // Start the cluster, and write a key.
      const { directory, basePort, urlOf } = yield* prepareCluster()
      const args = ["up", "--directory", directory, "--restart", ...threeNodeFlags]
      const up = yield* start([...args, "--base-port", String(basePort)])
      const pids = yield* Effect.forEach(nodeIds, (node) => awaitPid(up, node))
      expect(up.stdout()).toContain(urlOf(2))
      expect((yield* Http.requestKey("PUT", urlOf(1), "kept", "by all")).status).toBe(200)

      // Kill n2. `up` shows how it ended, and in a later line the pid of its new process.
      const killedPid = pids[1]!
      process.kill(killedPid, "SIGKILL")
      yield* up.waitForOutput(/^n2 .* ended: killed by SIGKILL$/m)
      const restartMatch = yield* up.waitForOutput(/n2 .* ended: [^]*^n2 .*leader n\d +pid (\d+)/m)
      const restartedPid = Number(restartMatch[1])
      expect(restartedPid).not.toBe(killedPid)

      // Ctrl-C ends all processes.
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
      expect(up.stdout()).toMatch(/stopping\nall nodes have stopped\n$/)
      expect([...pids, restartedPid].filter(isAlive)).toEqual([])

      // The next start needs no --base-port, because the directory remembers it.
      const nextUp = yield* start(args)
      yield* Effect.forEach(nodeIds, (node) => awaitPid(nextUp, node))
      expect((yield* Http.requestKey("GET", urlOf(3), "kept")).text).toBe("by all")
    })
  )

  scenario("does not start a removed node again: not by itself, by a button, or at its next start", () =>
    Effect.gen(function* () {
      const { pressButton, upArgs, urlOf } = yield* prepareCluster()
      const args = [...upArgs, "--restart", ...threeNodeFlags]
      const up = yield* start(args)
      yield* Effect.forEach(nodeIds, (node) => awaitPid(up, node))
      // Remove a follower, so that no election is needed.
      const [, leader] = yield* up.waitForOutput(/leader (n\d)/)
      const removed = leader === "n3" ? "n2" : "n3"
      const removal = { _tag: "Remove", nodeId: removed }
      const json = { "content-type": "application/json" }
      expect((yield* DashboardClient.post(`${urlOf(1)}/leader/membership`, json, removal)).status).toBe(200)
      const isShownAsRemoved = new RegExp(`^${removed} .* removed from the cluster$`, "m")
      yield* pressButton("Kill", removed)
      yield* up.waitForOutput(isShownAsRemoved)

      // `--restart` would have started the node after one second.
      yield* Effect.sleep("2 seconds")
      expect(yield* pressButton("Start", removed)).toMatchObject({ status: 409 })
      expect(up.stdout().split(isShownAsRemoved)[1]).not.toMatch(new RegExp(`^${removed} `, "m"))
      up.kill("SIGINT")
      yield* up.ended

      const nextUp = yield* start(args)
      yield* awaitPid(nextUp, "n1")
      expect(nextUp.stdout().match(new RegExp(`^${removed} .*`, "gm"))).toEqual([
        expect.stringMatching(isShownAsRemoved)
      ])
      nextUp.kill("SIGINT")
      yield* nextUp.ended
    })
  )

  scenario("starts its nodes without TLS, even if the environment names a certificate", () =>
    Effect.gen(function* () {
      const { upArgs, urlOf } = yield* prepareCluster()
      // These files don't exist, so a node that tried to use them would not start.
      const env = {
        EFFECT_RAFT_TLS_CERT: "me.crt",
        EFFECT_RAFT_TLS_KEY: "me.key",
        EFFECT_RAFT_TLS_CA: "ca.crt"
      }
      const up = yield* start([...upArgs, ...oneNodeFlags], "", { env })
      yield* awaitPid(up, "n1")
      expect((yield* Http.requestKey("PUT", urlOf(1), "plain", "text")).status).toBe(200)
    })
  )

  scenario("redraws the nodes' lines in place on a terminal, and shows the cursor again after Ctrl-C", () =>
    Effect.gen(function* () {
      const { upArgs } = yield* prepareCluster()
      const options = { preload: fakeTerminal, env: { TERM: "xterm" } }
      const up = yield* start([...upArgs, ...threeNodeFlags], "", options)
      yield* up.waitForOutput(/n\d leads\. One more node may fail\./)
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)

      // Replay the output with its escape codes, to see what is left on a terminal of that size.
      const screen = new Screen(80, 24)
      screen.write(up.stdout())
      expect(screen.text).toMatch(/^n\d leads\..*\nn1 .*\nn2 .*\nn3 .*\nstopping\nall nodes have stopped$/m)
      // Only the last drawing of n1's line remains. The two spaces tell it from the line "n1 leads."
      expect(screen.text.match(/^n1 {2}/gm)).toHaveLength(1)
      expect(screen.isCursorShown).toBe(true)
    })
  )

  scenario("leaves no node behind when it is killed with SIGKILL, not even a paused one", () =>
    Effect.gen(function* () {
      const { pressButton, upArgs } = yield* prepareCluster()
      const up = yield* start([...upArgs, ...threeNodeFlags])
      const pids = yield* Effect.forEach(nodeIds, (node) => awaitPid(up, node))
      expect((yield* pressButton("Pause", "n2")).status).toBe(204)

      up.kill("SIGKILL")
      expect(yield* up.ended).toBe("SIGKILL")
      // If a node survives, the test times out here.
      yield* until(Effect.sync(() => !pids.some(isAlive)))
    })
  )

  scenario("keeps running when its only node is killed and started again from the dashboard", () =>
    Effect.gen(function* () {
      const { pressButton, upArgs } = yield* prepareCluster()
      const up = yield* start([...upArgs, ...oneNodeFlags])
      yield* awaitPid(up, "n1")
      expect((yield* pressButton("Kill", "n1")).status).toBe(204)
      expect((yield* pressButton("Start", "n1")).status).toBe(204)

      // The first process led in term 1, so this line is about the new one.
      yield* up.waitForOutput(/term 2 +leader n1/)
      up.kill("SIGINT")
      expect(yield* up.ended).toBe(0)
    })
  )

  scenario("grows a cluster of one from the dashboard, for which it restarts the first node", () =>
    Effect.gen(function* () {
      const { pressButton, upArgs, urlOf } = yield* prepareCluster()
      const up = yield* start([...upArgs, ...oneNodeFlags])
      const firstPid = yield* awaitPid(up, "n1")
      expect((yield* Http.requestKey("PUT", urlOf(1), "kept", "by both")).status).toBe(200)

      expect(yield* pressButton("Add")).toEqual({ status: 204, json: undefined })
      expect(isAlive(firstPid)).toBe(false)
      yield* Http.awaitReady(urlOf(2))
      expect((yield* Http.requestKey("GET", urlOf(2), "kept")).text).toBe("by both")
    })
  )

  scenario("without --restart, exits with 1 when all nodes have exited", () =>
    Effect.gen(function* () {
      const { upArgs } = yield* prepareCluster()
      const up = yield* start([...upArgs, ...oneNodeFlags])
      process.kill(yield* awaitPid(up, "n1"), "SIGKILL")
      expect(yield* up.ended).toBe(1)
      expect(up.stdout()).toMatch(/^n1 .* ended: killed by SIGKILL$/m)
      expect(up.stderr()).toContain("all nodes have exited")
    })
  )
})
