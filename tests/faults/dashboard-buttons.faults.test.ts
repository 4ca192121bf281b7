/**
 * The buttons of the dashboard of `effect-raft up`: what they do to real processes, and which requests are
 * refused.
 */
import type { Fault } from "@effect-raft/dashboard/internal/Contract"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Pages from "../support/Pages.ts"
import * as Serving from "../support/Serving.ts"

const json = { "content-type": "application/json" }

/** A cluster of `up`, the events of its dashboard, and its buttons. */
const begin = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 4)))
  const up = yield* start(["up", "--directory", directory, "--base-port", String(base)])
  const url = `http://127.0.0.1:${base + 100}`
  yield* up.waitForOutput(new RegExp(`in a browser: +${url}`))
  // The nodes are started after the dashboard.
  yield* up.waitForOutput(/^n1 /m)
  const page = yield* Pages.open(url)
  const press = (fault: Fault) => Pages.post(`${url}/faults`, json, fault)
  return { url, page, press, leader: yield* page.until(Pages.leaderOf) }
})

describe("the dashboard of up", () => {
  scenario("kills the leader, shows the next one, and starts the killed node again", () =>
    Effect.gen(function* () {
      const { leader, page, press, url } = yield* begin
      expect(page.hello()).toMatchObject({ servedBy: null, hasFaults: true })
      yield* Http.put(url, "kept", "by all")
      expect(yield* press({ _tag: "Kill", node: leader })).toEqual({ status: 204, json: undefined })
      const next = yield* page.until((frame) =>
        Pages.stateOf(frame, leader) === "down" ? Pages.leaderOf(frame) : undefined
      )
      expect(next).not.toBe(leader)
      expect((yield* Http.request("GET", `${url}/kv/kept`)).text).toBe("by all")
      expect((yield* press({ _tag: "Kill", node: leader })).status).toBe(409)
      expect((yield* press({ _tag: "Start", node: leader })).status).toBe(204)
      yield* page.until((frame) => (Pages.stateOf(frame, leader) === "up" ? true : undefined))
      const tags = page.notes().map((note) => (note._tag === "Fault" ? note.fault._tag : note._tag))
      expect(tags).toEqual(expect.arrayContaining(["Kill", "Down", "Elected", "Start", "Up"]))
    })
  )

  scenario("pauses a node, which does not answer until it continues", () =>
    Effect.gen(function* () {
      const { leader, page, press } = yield* begin
      const node = leader === "n1" ? "n2" : "n1"
      expect((yield* press({ _tag: "Pause", node })).status).toBe(204)
      yield* page.until((frame) => (Pages.stateOf(frame, node) === "paused" ? true : undefined))
      expect((yield* press({ _tag: "Pause", node })).status).toBe(409)
      expect((yield* press({ _tag: "Continue", node })).status).toBe(204)
      yield* page.until((frame) => (Pages.stateOf(frame, node) === "up" ? true : undefined))
    })
  )

  scenario("cuts off the leader, writes with the next one, and heals the links", () =>
    Effect.gen(function* () {
      const { leader, page, press, url } = yield* begin
      const others = ["n1", "n2", "n3"].filter((id) => id !== leader)
      const links = others.flatMap((id) => [[leader, id] as const, [id, leader] as const])
      expect((yield* press({ _tag: "Cut", links })).status).toBe(204)
      const next = yield* page.until((frame) =>
        frame.cut.length === 4
          ? frame.nodes.find(({ id, role }) => id !== leader && role === "Leader")?.id
          : undefined
      )
      yield* Http.putDuringFault(url, "written", `with ${next}`)
      expect((yield* press({ _tag: "Heal" })).status).toBe(204)
      yield* page.until((frame) => (frame.cut.length === 0 ? Pages.leaderOf(frame) : undefined))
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
      const { page, url } = yield* begin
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

  scenario("obeys neither a page of another site nor a request without the content type", () =>
    Effect.gen(function* () {
      const { leader, page, url } = yield* begin
      const fault: Fault = { _tag: "Kill", node: leader }
      const pressed = (headers: Record<string, string>) =>
        Effect.map(Pages.post(`${url}/faults`, headers, fault), ({ status }) => status)
      expect(yield* pressed({ ...json, origin: "http://evil.example" })).toBe(403)
      expect(yield* pressed({ ...json, "sec-fetch-site": "same-site" })).toBe(403)
      expect(yield* pressed({ "content-type": "text/plain" })).toBe(415)
      expect(yield* pressed({ "content-type": "application/x-www-form-urlencoded" })).toBe(415)
      expect((yield* Pages.post(`${url}/faults`, json, { _tag: "Format" })).status).toBe(400)
      expect((yield* Pages.post(`${url}/faults`, json, { _tag: "Kill", node: "n9" })).status).toBe(409)
      // A node that has not answered yet is "unknown".
      yield* page.until(({ nodes }) => nodes.length === 3 && nodes.every(({ state }) => state === "up"))
      expect(page.notes().some(({ _tag }) => _tag === "Fault")).toBe(false)
    })
  )
})

describe("serve", () => {
  scenario(
    "does not load grpc-js or the modules for faults, and needs no file of its release when the page is opened",
    () =>
      Effect.gen(function* () {
        const [place] = yield* Serving.nodeSpecsWithDefaults(1)
        const preload = NodePath.resolve(import.meta.dirname, "LoadedModules.ts")
        const node = yield* Serving.serveWith(place!, ["--etcd", `127.0.0.1:${place!.etcdPort}`], { preload })
        expect(node.stderr()).toMatch(/loaded .*\/etcd\/src\/EtcdServer\.ts/)
        expect(node.stderr()).toMatch(/loaded .*\/dashboard\/src\/Dashboard\.ts/)
        const listLoaded = () => node.stderr().match(/loaded file:.*/g)
        const loaded = listLoaded()
        expect(loaded).toContainEqual(expect.stringMatching(/\/dashboard\/src\/internal\/Hub\.ts/))
        const page = yield* Pages.open(place!.url)
        yield* page.until(({ nodes }) => nodes.length === 1)
        expect(listLoaded()).toEqual(loaded)
        expect(node.stderr()).not.toMatch(/loaded .*\/(src\/faults|grpc-js)\//)
      })
  )
})
