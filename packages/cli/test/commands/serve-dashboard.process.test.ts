/**
 * The dashboard of nodes that were started with `serve`: what each tells about the others, and what it
 * refuses.
 */
import Dns from "node:dns"
import * as http from "node:http"
import { json as toJson } from "node:stream/consumers"
import * as NodeHttpClient from "@effect-raft/node/internal/http/HttpClient"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Events from "@effect-raft/dashboard/internal/Events"
import { expect, it, layer, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Pages from "../../../../tests/support/Pages.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const json = { "content-type": "application/json" }

/** A request of the page as a browser sends it that has opened the node by a host name. */
const postByName = (url: string, host: string, body: unknown) =>
  Effect.promise(
    () =>
      new Promise<{ readonly status: number | undefined; readonly json: unknown }>((resolve, reject) => {
        const headers = { ...json, host, origin: `http://${host}`, "sec-fetch-site": "same-origin" }
        http
          .request(url, { method: "POST", headers }, (response) => {
            toJson(response).then((json) => resolve({ status: response.statusCode, json }), reject)
          })
          .on("error", reject)
          .end(JSON.stringify(body))
      })
  )

/** Three nodes with a leader, and the events of the page of the first one. */
const start = Effect.gen(function* () {
  const places = yield* Serving.nodeSpecs(3)
  const flags = ["--allowed-host", "kv.example"]
  yield* Effect.forEach(places, (place) => InProcess.serve(place, flags), { concurrency: "unbounded" })
  const page = yield* Pages.open(places[0]!.url)
  const leader = yield* page.until(Pages.leaderOf)
  return { places, page, leader, urlOf: (id: string) => places.find((place) => place.id === id)!.url }
})

layer(NodeServices.layer, { excludeTestServices: true })("the page of a node", (it) => {
  it.effect("shows the other nodes, their logs and what was written", () =>
    Effect.gen(function* () {
      const { page, places, urlOf } = yield* start
      expect(page.hello()).toMatchObject({
        servedBy: "n1",
        hasFaults: false,
        members: places.map(({ id, url }) => ({ id, url, membership: "voter" }))
      })
      yield* Http.put(urlOf("n2"), "greeting", "hello")
      const frame = yield* page.until((frame) => {
        const writes = frame.writes.reduce((sum, count) => sum + count)
        const isComplete = frame.nodes.every(({ applied, last }) => applied === last)
        return frame.keys === 1 && writes === 1 && isComplete ? frame : undefined
      })
      for (const { durable, last, state, term, terms } of frame.nodes) {
        expect(state).toBe("up")
        expect(durable).toBe(last)
        expect(terms.at(-1)?.[0]).toBe(term)
      }
    })
  )

  it.effect("has no buttons that break the cluster", () =>
    Effect.gen(function* () {
      const { urlOf } = yield* start
      for (const headers of [json, {}]) {
        const answer = yield* Pages.post(`${urlOf("n1")}/faults`, headers, { _tag: "Kill", node: "n2" })
        expect(answer.status).toBe(404)
      }
    })
  )

  it.effect("passes the requests of operators on to the leader, with the checks of every node", () =>
    Effect.gen(function* () {
      const { leader, page, urlOf } = yield* start
      const follower = ["n1", "n2", "n3"].find((id) => id !== leader)!
      const url = `${urlOf(follower)}/leader/leadership`
      const wanted = { to: follower }
      expect((yield* Pages.post(url, { "content-type": "text/plain" }, wanted)).status).toBe(415)
      expect((yield* Pages.post(url, { ...json, origin: "http://evil.example" }, wanted)).status).toBe(403)
      expect((yield* Pages.post(`${urlOf(follower)}/leader/backup`, json, {})).status).toBe(404)
      expect(yield* Pages.post(url, json, wanted)).toEqual({ status: 200, json: { leader: follower } })
      yield* page.until((frame) => (Pages.leaderOf(frame) === follower ? true : undefined))
      expect(page.notes().at(-1)).toMatchObject({ _tag: "Elected", node: follower })
    })
  )

  it.effect("obeys its operator also if the page was opened by host name", () =>
    Effect.gen(function* () {
      const { leader, urlOf } = yield* start
      const url = `${urlOf("n1")}/leader/leadership`
      const to = ["n1", "n2", "n3"].find((id) => id !== leader)!
      expect(yield* postByName(url, "kv.example:7101", { to })).toEqual({ status: 200, json: { leader: to } })
      expect((yield* postByName(url, "evil.example:7101", { to })).status).toBe(403)
    })
  )

  it.effect("still reports to other nodes when it shows as many pages as it can", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(place!)
      const closed = new AbortController()
      yield* Effect.addFinalizer(() => Effect.sync(() => closed.abort()))
      // A response that nothing refers to is closed.
      const responses: Array<Response> = []
      const ask = (path: string) =>
        Effect.promise(async () => {
          const response = await fetch(place!.url + path, { signal: closed.signal })
          responses.push(response)
          return response.status
        })
      const pages = Array.from({ length: Events.maxPages }, () => ask("/events"))
      expect(new Set(yield* Effect.all(pages, { concurrency: "unbounded" }))).toEqual(new Set([200]))
      expect(yield* ask("/events")).toBe(503)
      expect(yield* ask("/reports")).toBe(200)
    })
  )
})

it.live("a node that asks a member again while its name servers do not answer makes no second lookup", () =>
  Effect.gen(function* () {
    const lookups: Array<string> = []
    const hang = (host: string) => void lookups.push(host)
    const callback = vi.spyOn(Dns, "lookup").mockImplementation(hang)
    const promise = vi.spyOn(Dns.promises, "lookup").mockImplementation((host) => {
      hang(host)
      return new Promise(() => undefined)
    })
    yield* Effect.addFinalizer(() => Effect.sync(() => [callback, promise].map((spy) => spy.mockRestore())))
    const ask = HttpClient.get("http://dead.test:1/reports").pipe(Effect.timeoutOption(50))
    // The first requests may time out while the HTTP client is still being loaded.
    const askOften = Effect.repeat(ask, { until: () => lookups.length > 0 }).pipe(
      Effect.andThen(Effect.repeat(ask, { times: 3 }))
    )
    yield* Effect.provide(askOften, NodeHttpClient.layer(undefined))
    expect(lookups).toEqual(["dead.test"])
  })
)
