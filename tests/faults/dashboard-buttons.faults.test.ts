/**
 * Tests the buttons of the dashboard of `effect-raft up`: what they do to real processes, and which requests
 * are refused. The last test checks which of the dashboard's modules `effect-raft serve` loads.
 *
 * There is no browser. A test presses a button by sending its POST request, and `DashboardClient` reads the
 * events that the page would get: a _hello_ describes the server and the members, a _frame_ is the state of
 * the cluster at one moment, and a _note_ reports something that has happened. `page.until` waits until its
 * function returns something other than `undefined` for a frame.
 */
import type { Fault } from "@effect-raft/dashboard/internal/Contract"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as DashboardClient from "../support/DashboardClient.ts"
import * as Serving from "../support/Serving.ts"

const json = { "content-type": "application/json" }

/**
 * The dashboard listens at the base port plus this, and the HTTP API of node n at the nth port after that.
 */
const httpPortOffset = 100

/**
 * Starts `effect-raft up` with its three nodes, opens the dashboard, and waits for a leader. `press` returns
 * the answer to a button: 204 if it has taken effect, and 409 if it is not possible in the cluster's state.
 */
const startCluster = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  // Reserve ports for four nodes, because one test adds a node.
  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 4)))
  const up = yield* start(["up", "--directory", directory, "--base-port", String(base)])
  const url = `http://127.0.0.1:${base + httpPortOffset}`
  const urlOfNode = (id: string) => `http://127.0.0.1:${base + httpPortOffset + Number(id.slice(1))}`
  yield* up.waitForOutput(new RegExp(`in a browser: +${url}`))
  // The nodes are started after the dashboard, so wait until `up` lists them.
  yield* up.waitForOutput(/^n1 /m)
  const page = yield* DashboardClient.open(url)
  const press = (fault: Fault) => DashboardClient.post(`${url}/faults`, json, fault)
  const awaitState = (id: string, state: "up" | "paused") =>
    page.until((frame) => (DashboardClient.stateOf(frame, id) === state ? true : undefined))
  return { url, urlOfNode, page, press, awaitState, leader: yield* page.until(DashboardClient.leaderOf) }
})

describe("the dashboard of up", () => {
  scenario("kills the leader, shows the next one, and starts the killed node again", () =>
    Effect.gen(function* () {
      const { awaitState, leader, page, press, url } = yield* startCluster
      expect(page.hello()).toMatchObject({ servedBy: null, hasFaults: true })
      yield* Http.put(url, "kept", "by all")

      // Kill the leader. The other nodes elect a new one, and still have the key.
      expect(yield* press({ _tag: "Kill", node: leader })).toEqual({ status: 204, json: undefined })
      const next = yield* page.until((frame) =>
        DashboardClient.stateOf(frame, leader) === "down" ? DashboardClient.leaderOf(frame) : undefined
      )
      expect(next).not.toBe(leader)
      expect((yield* Http.request("GET", `${url}/kv/kept`)).text).toBe("by all")

      // The dead node cannot be killed again, but it can be started.
      expect((yield* press({ _tag: "Kill", node: leader })).status).toBe(409)
      expect((yield* press({ _tag: "Start", node: leader })).status).toBe(204)
      yield* awaitState(leader, "up")

      // The page was told of both buttons, and of their effects.
      const tags = page.notes().map((note) => (note._tag === "Fault" ? note.fault._tag : note._tag))
      expect(tags).toEqual(expect.arrayContaining(["Kill", "Down", "Elected", "Start", "Up"]))
    })
  )

  scenario("pauses a node, which does not answer until it continues", () =>
    Effect.gen(function* () {
      const { awaitState, leader, press, urlOfNode } = yield* startCluster
      const follower = leader === "n1" ? "n2" : "n1"
      const probe = Http.request("GET", `${urlOfNode(follower)}/livez`)

      expect((yield* press({ _tag: "Pause", node: follower })).status).toBe(204)
      yield* awaitState(follower, "paused")
      expect((yield* press({ _tag: "Pause", node: follower })).status).toBe(409)
      // A running node answers within milliseconds.
      expect((yield* Effect.timeoutOption(probe, "300 millis"))._tag).toBe("None")

      expect((yield* press({ _tag: "Continue", node: follower })).status).toBe(204)
      yield* awaitState(follower, "up")
      expect((yield* probe).status).toBe(200)
    })
  )

  scenario("cuts off the leader, writes with the next one, and heals the links", () =>
    Effect.gen(function* () {
      const { leader, page, press, url } = yield* startCluster

      // Cut the links between the leader and the two other nodes, in both directions.
      const others = ["n1", "n2", "n3"].filter((id) => id !== leader)
      const links = others.flatMap((id) => [[leader, id] as const, [id, leader] as const])
      expect((yield* press({ _tag: "Cut", links })).status).toBe(204)
      const next = yield* page.until((frame) =>
        frame.cut.length === links.length
          ? frame.nodes.find(({ id, role }) => id !== leader && role === "Leader")?.id
          : undefined
      )
      yield* Http.putDuringFault(url, "written", `with ${next}`)

      // After the healing, the new leader's messages reach the old one. `passed` counts the messages on a
      // link.
      expect((yield* press({ _tag: "Heal" })).status).toBe(204)
      yield* page.until((frame) => (frame.cut.length === 0 ? DashboardClient.leaderOf(frame) : undefined))
      const { passed } = yield* page.until((frame) =>
        frame.links.find(
          ({ link: [from, to], passed }) => to === leader && from !== leader && passed["AppendEntries"]
        )
      )
      expect(passed["AppendEntries"]).toBeGreaterThan(0)
    })
  )

  scenario("adds a node, which becomes a voter, also if the page is closed meanwhile", () =>
    Effect.gen(function* () {
      const { page, url } = yield* startCluster
      // Aborting the request stands for closing the page. It happens as soon as n4 is a member.
      const closed = new AbortController()
      const pressed = fetch(`${url}/faults`, {
        method: "POST",
        headers: json,
        body: JSON.stringify({ _tag: "Add" } satisfies Fault),
        signal: closed.signal
      })
      yield* page.until(() => page.hello()?.members.find(({ id }) => id === "n4"))
      closed.abort()
      yield* Effect.promise(() => Promise.allSettled([pressed]))
      yield* page.until(() =>
        page.hello()?.members.find(({ id, membership }) => id === "n4" && membership === "voter")
      )
    })
  )

  scenario(
    "injects no fault for a request from another site, without the JSON content type, or with an invalid fault",
    () =>
      Effect.gen(function* () {
        const { leader, page, url } = yield* startCluster
        const fault: Fault = { _tag: "Kill", node: leader }
        const statusWith = (headers: Record<string, string>) =>
          Effect.map(DashboardClient.post(`${url}/faults`, headers, fault), ({ status }) => status)

        // The browser says that the request comes from another site.
        expect(yield* statusWith({ ...json, origin: "http://evil.example" })).toBe(403)
        expect(yield* statusWith({ ...json, "sec-fetch-site": "same-site" })).toBe(403)
        // A form on any site could send these content types.
        expect(yield* statusWith({ "content-type": "text/plain" })).toBe(415)
        expect(yield* statusWith({ "content-type": "application/x-www-form-urlencoded" })).toBe(415)
        // There is no such fault, and no such node.
        expect((yield* DashboardClient.post(`${url}/faults`, json, { _tag: "Format" })).status).toBe(400)
        expect(
          (yield* DashboardClient.post(`${url}/faults`, json, { _tag: "Kill", node: "n9" })).status
        ).toBe(409)

        // Nothing has happened to the cluster. This has to wait, because a node is "unknown" until it first
        // answers.
        yield* page.until(({ nodes }) => nodes.length === 3 && nodes.every(({ state }) => state === "up"))
        expect(page.notes().some(({ _tag }) => _tag === "Fault")).toBe(false)
      })
  )
})

describe("serve", () => {
  scenario(
    "loads neither grpc-js nor the modules that inject faults, and no further module when its dashboard is opened",
    () =>
      Effect.gen(function* () {
        const [spec] = yield* Serving.nodeSpecsWithDefaults(1)
        // This module makes the node print "loaded <URL>" for each module.
        const preload = NodePath.resolve(import.meta.dirname, "LoadedModules.ts")
        const node = yield* Serving.serveWith(spec!, ["--etcd", `127.0.0.1:${spec!.etcdPort}`], { preload })

        // The etcd API and the dashboard are both in use, and are loaded at the start.
        expect(node.stderr()).toMatch(/loaded .*\/etcd\/src\/EtcdServer\.ts/)
        expect(node.stderr()).toMatch(/loaded .*\/dashboard\/src\/Dashboard\.ts/)
        const listLoaded = () => node.stderr().match(/loaded file:.*/g)
        const loadedAtStart = listLoaded()
        expect(loadedAtStart).toContainEqual(expect.stringMatching(/\/dashboard\/src\/internal\/Hub\.ts/))

        // A module that is loaded only now could be missing, if the node's release has been replaced on disk.
        const page = yield* DashboardClient.open(spec!.url)
        yield* page.until(({ nodes }) => nodes.length === 1)
        expect(listLoaded()).toEqual(loadedAtStart)
        expect(node.stderr()).not.toMatch(/loaded .*\/(src\/faults|grpc-js)\//)
      })
  )
})
