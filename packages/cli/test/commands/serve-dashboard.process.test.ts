/**
 * Tests the dashboard of nodes that were started with `effect-raft serve`: what it shows of the cluster, and
 * which requests it refuses.
 *
 * The nodes run in the test's process, with real sockets. There is no browser: `DashboardClient` reads the
 * events that the page would read from `/events`. A _hello_ describes the members, a _frame_ is the cluster's
 * state at one moment, and a _note_ reports an event, such as an election. A node learns about the others
 * from their `/reports`.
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
import * as DashboardClient from "../../../../tests/support/DashboardClient.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const jsonHeaders = { "content-type": "application/json", "raft-request": "1" }

/**
 * Posts to `url` with the headers that a browser sends if it has opened the page at `host`. It uses
 * `node:http`, because `fetch` does not let its caller set the Host header.
 */
const postFromPageAt = (url: string, host: string, body: unknown) =>
  Effect.promise(
    () =>
      new Promise<{ readonly status: number | undefined; readonly json: unknown }>((resolve, reject) => {
        const headers = { ...jsonHeaders, host, origin: `http://${host}`, "sec-fetch-site": "same-origin" }
        http
          .request(url, { method: "POST", headers }, (response) => {
            toJson(response).then((json) => resolve({ status: response.statusCode, json }), reject)
          })
          .on("error", reject)
          .end(JSON.stringify(body))
      })
  )

/**
 * Returns a function that opens a stream of the node at `url`, and returns the HTTP status. The streams stay
 * open until the Scope closes.
 */
const streamOpener = Effect.fnUntraced(function* (url: string) {
  const closed = new AbortController()
  yield* Effect.addFinalizer(() => Effect.sync(() => closed.abort()))
  // Keep the responses, because the garbage collector would otherwise close their streams.
  const responses: Array<Response> = []
  return (path: string) =>
    Effect.promise(async () => {
      const response = await fetch(url + path, { signal: closed.signal })
      responses.push(response)
      return response.status
    })
})

/**
 * Starts three nodes that accept the host name kv.example, opens n1's page, and waits until it shows a
 * leader.
 */
const startCluster = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecs(3)
  const flags = ["--allowed-host", "kv.example"]
  yield* Effect.forEach(specs, (spec) => InProcess.serve(spec, flags), { concurrency: "unbounded" })
  const page = yield* DashboardClient.open(specs[0]!.url)
  const leader = yield* page.until(DashboardClient.leaderOf)
  return { specs, page, leader, urlOf: (id: string) => specs.find((spec) => spec.id === id)!.url }
})

/** `writes` is a histogram of the writes by their latency. */
const countWrites = ({ writes }: { readonly writes: ReadonlyArray<number> }) =>
  writes.reduce((sum, count) => sum + count)

layer(NodeServices.layer, { excludeTestServices: true })("the dashboard of a node", (it) => {
  it.effect("shows all members, the progress of their logs, and writes that went to another node", () =>
    Effect.gen(function* () {
      const { page, specs, urlOf } = yield* startCluster
      expect(page.hello()).toMatchObject({
        servedBy: "n1",
        hasFaults: false,
        members: specs.map(({ id, url }) => ({ id, url, membership: "voter" }))
      })

      // Write three keys, and wait for a frame that counts them, and in which every node has applied its log.
      for (const key of ["a", "b", "c"]) yield* Http.put(urlOf("n2"), key, "hello")
      const frame = yield* page.until((frame) => {
        const isAllApplied = frame.nodes.every(({ applied, last }) => applied === last)
        return frame.keys === 3 && countWrites(frame) >= 3 && isAllApplied ? frame : undefined
      })
      // A new store's switch to its latest version counts too, unless it came before the page was opened.
      expect(countWrites(frame)).toBeLessThanOrEqual(4)
      for (const { durable, last, state, term, terms } of frame.nodes) {
        expect(state).toBe("up")
        expect(durable).toBe(last)
        // `terms` has a pair [term, first index] for each recent term in the log.
        const termOfLastEntry = terms.at(-1)?.[0]
        expect(termOfLastEntry).toBe(term)
      }
    })
  )

  it.effect("has no route for injecting faults, such as killing a node", () =>
    Effect.gen(function* () {
      const { urlOf } = yield* startCluster
      for (const headers of [jsonHeaders, {}]) {
        const answer = yield* DashboardClient.post(`${urlOf("n1")}/faults`, headers, {
          _tag: "Kill",
          node: "n2"
        })
        expect(answer.status).toBe(404)
      }
    })
  )

  it.effect("forwards a leadership transfer to the leader, but no cross-site request and no backup", () =>
    Effect.gen(function* () {
      const { leader, page, urlOf } = yield* startCluster
      const follower = ["n1", "n2", "n3"].find((id) => id !== leader)!
      const url = `${urlOf(follower)}/leader/leadership`
      const transfer = { to: follower }

      // Another site's page could send a request that is not JSON, or one with a foreign origin.
      const notJson = yield* DashboardClient.post(url, { "content-type": "text/plain" }, transfer)
      expect(notJson.status).toBe(415)
      const foreignHeaders = { ...jsonHeaders, origin: "http://evil.example" }
      const foreign = yield* DashboardClient.post(url, foreignHeaders, transfer)
      expect(foreign.status).toBe(403)

      // Only certain routes are forwarded.
      const backup = yield* DashboardClient.post(`${urlOf(follower)}/leader/backup`, jsonHeaders, {})
      expect(backup.status).toBe(404)

      // The dashboard's own request is forwarded, and the page shows the election.
      expect(yield* DashboardClient.post(url, jsonHeaders, transfer)).toEqual({
        status: 200,
        json: { leader: follower }
      })
      yield* page.until((frame) => (DashboardClient.leaderOf(frame) === follower ? true : undefined))
      expect(page.notes().at(-1)).toMatchObject({ _tag: "Elected", node: follower })
    })
  )

  it.effect(
    "accepts requests from a page that was opened by host name only if --allowed-host lists that name",
    () =>
      Effect.gen(function* () {
        const { leader, urlOf } = yield* startCluster
        const url = `${urlOf("n1")}/leader/leadership`
        const to = ["n1", "n2", "n3"].find((id) => id !== leader)!
        expect(yield* postFromPageAt(url, "kv.example:7101", { to })).toEqual({
          status: 200,
          json: { leader: to }
        })
        expect((yield* postFromPageAt(url, "evil.example:7101", { to })).status).toBe(403)
      })
  )

  it.effect("refuses a page beyond its limit, but still sends reports to other nodes", () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      yield* InProcess.serve(spec)
      const openStream = yield* streamOpener(spec.url)

      const pages = Array.from({ length: Events.maxPages }, () => openStream("/events"))
      expect(new Set(yield* Effect.all(pages, { concurrency: "unbounded" }))).toEqual(new Set([200]))
      expect(yield* openStream("/events")).toBe(503)
      expect(yield* openStream("/reports")).toBe(200)
    })
  )
})

/**
 * Until the Scope closes, replaces both of Node's lookup functions with ones that never answer. Returns the
 * names that have been looked up, as an array that grows.
 */
const recordHangingLookups = Effect.gen(function* () {
  const lookups: Array<string> = []
  const callbackSpy = vi.spyOn(Dns, "lookup").mockImplementation((host: string) => {
    lookups.push(host)
  })
  const promiseSpy = vi.spyOn(Dns.promises, "lookup").mockImplementation((host) => {
    lookups.push(host)
    return new Promise(() => undefined)
  })
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      callbackSpy.mockRestore()
      promiseSpy.mockRestore()
    })
  )
  return lookups
})

// A DNS lookup occupies one of Node's few worker threads until it ends. If each request for a member's
// reports began a new one, a dead name server would soon take all of them.
it.live("repeated requests to a member share one DNS lookup while the name server does not answer", () =>
  Effect.gen(function* () {
    const lookups = yield* recordHangingLookups
    const request = HttpClient.get("http://dead.test:1/reports").pipe(Effect.timeoutOption(50))
    yield* Effect.gen(function* () {
      // The first requests may time out before their lookup, while the HTTP client is still being loaded.
      yield* Effect.repeat(request, { until: () => lookups.length > 0 })
      yield* Effect.repeat(request, { times: 3 })
    }).pipe(Effect.provide(NodeHttpClient.layer(undefined)))
    expect(lookups).toEqual(["dead.test"])
  })
)
