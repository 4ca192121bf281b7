/**
 * Tests what an application does with the HTTP server of its node: it adds routes and metrics, and starts and
 * stops the server. Each route has _rules_, which come from its annotations and say who may call it (see
 * `Rules.ts`).
 *
 * The server and its sockets are real. Unless a test builds its own node, it gets a cluster of one node in
 * memory, whose state machine `Total` adds up numbers.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import { addresses, temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Serving from "../support/Serving.ts"
import { Total } from "../support/Total.ts"

/** The application's API, with an endpoint for each kind of rule. */
const api = HttpApi.make("total").add(
  HttpApiGroup.make("total").add(
    HttpApiEndpoint.post("add", "/add", {
      payload: Schema.Struct({ by: Schema.Int }),
      error: [NodeHttp.Unavailable, NodeHttp.OutcomeUnknown]
    })
      .middleware(NodeHttp.RefuseBadRequests)
      .annotate(NodeHttp.Role, "writer"),
    HttpApiEndpoint.post("unannotated", "/unannotated"),
    HttpApiEndpoint.get("secret", "/secret")
      .annotate(NodeHttp.Role, "operator")
      .annotate(NodeHttp.CrossSite, false),
    // The literal ":export" follows a parameter. Effect rewrites such a path, which must not lose its rules.
    HttpApiEndpoint.get("export", "/files/:name:export", { params: { name: Schema.String } }).annotate(
      NodeHttp.CrossSite,
      false
    ),
    HttpApiEndpoint.get("echo", "/echo/:rest", {
      params: { rest: Schema.String },
      success: Schema.String
    }).annotate(NodeHttp.RestOfPath, true)
  )
)

/** Adds `api` with its handlers to the node's server. */
const routes = Layer.provide(
  NodeHttp.layerApi(api),
  HttpApiBuilder.group(api, "total", (handlers) =>
    Effect.map(Total, (total) =>
      handlers.handleAll({
        add: ({ payload }) => Effect.mapError(total.Add(payload), NodeHttp.toFailure),
        unannotated: () => Effect.void,
        secret: () => Effect.void,
        export: () => Effect.void,
        echo: ({ params }) => Effect.succeed(params.rest)
      })
    )
  )
)

/** Starts a node whose server has the endpoints of `api`. */
const start = (options?: Parameters<typeof Serving.layer>[0]) =>
  Effect.map(Layer.build(Layer.provideMerge(routes, Serving.layer(options))), (context) => ({
    server: Context.get(context, NodeHttp.Server),
    total: Context.get(context, Total)
  }))

/** Sends a request, by default a GET, and reads the whole response. */
const ask = (url: string, init?: RequestInit) =>
  Effect.promise(async () => {
    const response = await fetch(url, init)
    return { status: response.status, headers: response.headers, text: await response.text() }
  })

/** A valid request for `/add`. */
const addTwo = { method: "POST", body: '{"by":2}', headers: { "content-type": "application/json" } }

/** The header with which a browser marks a request from a page of another site. */
const crossSite = { "sec-fetch-site": "cross-site" }

describe("an endpoint of the application", () => {
  it.live("runs its handler, answers with the header raft-cluster-id, and is listed in /openapi.json", () =>
    Effect.gen(function* () {
      const { server, total } = yield* start()
      const { headers, status } = yield* ask(`${server.url}/add`, addTwo)
      assert.strictEqual(status, 204)
      assert.match(headers.get("raft-cluster-id") ?? "", /^[0-9a-f]{32}$/)
      assert.strictEqual(yield* total.state(), 2)

      // The same document also has the node's own endpoints, such as `/status`.
      const openApi = yield* ask(`${server.url}/openapi.json`)
      const { paths } = JSON.parse(openApi.text) as { paths: object }
      assert.includeMembers(Object.keys(paths), ["/add", "/status"])
    })
  )

  it.live("refuses the methods, content types and cross-site requests that its definition excludes", () =>
    Effect.gen(function* () {
      const { url } = (yield* start()).server
      const statusOf = (path: string, init?: RequestInit) =>
        Effect.map(ask(url + path, init), ({ status }) => status)

      // `/add` accepts only POST.
      const wrongMethod = yield* ask(`${url}/add`)
      assert.strictEqual(wrongMethod.status, 405)
      assert.strictEqual(wrongMethod.headers.get("allow"), "POST")

      // It accepts only JSON. Encoding the "a" of its path as "%61" must not get around that rule.
      const asText = { ...addTwo, headers: { "content-type": "text/plain" } }
      assert.strictEqual(yield* statusOf("/%61dd", asText), 415)

      // By default another site may read, but not write.
      const crossSiteAdd = { ...addTwo, headers: { ...addTwo.headers, ...crossSite } }
      assert.strictEqual(yield* statusOf("/add", crossSiteAdd), 403)
      assert.strictEqual(yield* statusOf("/echo/a", { headers: crossSite }), 200)

      // With `CrossSite` set to false, it may not even read.
      assert.strictEqual(yield* statusOf("/secret", { headers: crossSite }), 403)
      assert.strictEqual(yield* statusOf("/files/a:export"), 204)
      assert.strictEqual(yield* statusOf("/files/a:export", { headers: crossSite }), 403)
    })
  )

  it.live("with RestOfPath gets the decoded rest of the path as its parameter, including slashes", () =>
    Effect.gen(function* () {
      const { url } = (yield* start()).server
      // "%25" is "%", and "%2F" is "/". The response is a JSON string.
      assert.strictEqual((yield* ask(`${url}/echo/a//b%25%2Fc`)).text, '"a//b%/c"')
      // "%E9" is not valid UTF-8.
      assert.strictEqual((yield* ask(`${url}/echo/%E9`)).status, 400)
    })
  )

  it.live("needs its annotated role, and by default `reader` for a GET and `operator` for a POST", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const authority = new Authority()
      const { url } = (yield* start({ tls: authority.issue(directory, { name: "n1", role: "node" }) })).server
      const requests = {
        getWithoutRole: HttpClientRequest.get(`${url}/echo/a`),
        postForWriter: HttpClientRequest.bodyText(
          HttpClientRequest.post(`${url}/add`),
          addTwo.body,
          "application/json"
        ),
        postWithoutRole: HttpClientRequest.post(`${url}/unannotated`),
        getForOperator: HttpClientRequest.get(`${url}/secret`)
      }
      /** The status of each of the `requests`, for a client whose certificate has this role. */
      const statusesFor = (role: string) => {
        const client = NodeHttp.layerClient(authority.issue(directory, { name: role, role }))
        const statuses = Record.map(requests, (request) =>
          Effect.map(HttpClient.execute(request), ({ status }) => status)
        )
        return Effect.provide(Effect.all(statuses), client)
      }
      assert.deepStrictEqual(yield* statusesFor("reader"), {
        getWithoutRole: 200,
        postForWriter: 403,
        postWithoutRole: 403,
        getForOperator: 403
      })
      assert.deepStrictEqual(yield* statusesFor("writer"), {
        getWithoutRole: 200,
        postForWriter: 204,
        postWithoutRole: 403,
        getForOperator: 403
      })
      assert.deepStrictEqual(yield* statusesFor("operator"), {
        getWithoutRole: 200,
        postForWriter: 204,
        postWithoutRole: 204,
        getForOperator: 204
      })
    })
  )

  it.live("answers 503 and not 404 while the application is still starting", () =>
    Effect.gen(function* () {
      // This application reports the server's URL and then hangs, so it never adds its endpoints.
      const listening = yield* Deferred.make<string>()
      const hangingApp = Layer.effectDiscard(
        NodeHttp.Server.use(({ url }) => Effect.andThen(Deferred.succeed(listening, url), Effect.never))
      )
      yield* Effect.forkScoped(NodeRaft.launch(Layer.provideMerge(hangingApp, Serving.layer())))
      const url = yield* Deferred.await(listening)

      assert.strictEqual((yield* ask(`${url}/add`, addTwo)).status, 503)
      // The node's own routes work already.
      assert.strictEqual((yield* ask(`${url}/livez`)).status, 200)
    })
  )
})

describe("a route that the application adds", () => {
  it.live("a request whose path fits two routes gets its rules and its handler from the same one", () =>
    Effect.gen(function* () {
      const { server } = yield* start()
      const secret = HttpRouter.route("GET", "/private/*", HttpServerResponse.text("secret"))
      yield* server.addRoute(secret, { crossSite: false })
      yield* server.addRoute(HttpRouter.route("GET", "/:page", HttpServerResponse.text("page")))

      // A router could give "/private" to either route. The rules of "/:page" allow a cross-site request, so
      // those rules together with the other route's handler would reveal the secret.
      const { text } = yield* ask(`${server.url}/private`, { headers: crossSite })
      assert.strictEqual(text, "page")
    })
  )

  it.live("serves the next request for its path, although the previous one has found no route", () =>
    Effect.gen(function* () {
      const { server } = yield* start()
      assert.strictEqual((yield* ask(`${server.url}/late`)).status, 404)
      yield* server.addRoute(HttpRouter.route("GET", "/late", HttpServerResponse.text("here")))
      assert.strictEqual((yield* ask(`${server.url}/late`)).text, "here")
      // The same URL with another method does not get that route.
      assert.strictEqual((yield* ask(`${server.url}/late`, { method: "DELETE" })).status, 405)
    })
  )

  // The role `anyone` lets in clients without a certificate. An application must confirm with the access
  // `open` that it does not want them to be identified.
  it.live.each([undefined, "caller", "operator", "open"] as const)(
    "a route with the role `anyone` can be added only if its access is `open`: access %s",
    (access) =>
      Effect.gen(function* () {
        const { server } = yield* start()

        // One way to add a route is as an endpoint of an API, with annotations.
        const probe = HttpApiEndpoint.get("probe", "/probe").annotate(NodeHttp.Role, "anyone")
        const group = HttpApiGroup.make("probes").add(probe)
        const probes = HttpApi.make("probes").add(access ? group.annotate(NodeHttp.Access, access) : group)
        const handlers = HttpApiBuilder.group(probes, "probes", (all) =>
          all.handle("probe", () => Effect.void)
        )
        const addEndpoint = Effect.provide(server.addApi(probes), handlers)

        // The other way is as a plain route, with its rules as an argument.
        const plain = HttpRouter.route("GET", "/plain", HttpServerResponse.empty())
        const addPlainRoute = server.addRoute(plain, { role: "anyone", ...(access && { access }) })

        for (const [path, addition] of Object.entries({ "/probe": addEndpoint, "/plain": addPlainRoute })) {
          // Adding a route with invalid rules is a defect.
          const addedOrDefect = yield* Effect.catchDefect(Effect.as(addition, "added"), Effect.succeed)
          const { status } = yield* ask(server.url + path)
          if (access === "open") {
            assert.include(String(addedOrDefect), "added")
            assert.strictEqual(status, 204)
          } else {
            assert.include(String(addedOrDefect), `GET ${path}: the role "anyone"`)
            assert.strictEqual(status, 404)
          }
        }
      })
  )
})

describe("/metrics", () => {
  it.live("runs the application's onScrape effect before it reads the gauges", () =>
    Effect.gen(function* () {
      const { server } = yield* start()
      yield* server.onScrape(Metric.update(Metric.gauge("test_sampled"), 7))
      assert.match((yield* ask(`${server.url}/metrics`)).text, /^test_sampled 7$/m)
    })
  )

  it.live("lists each process metric once, even if the application registers one of them itself", () =>
    Effect.gen(function* () {
      const { server } = yield* start()
      const scrapeProcessMetrics = Effect.map(ask(`${server.url}/metrics`), ({ text }) =>
        text.match(/^(process|nodejs)_.*/gm)!
      )

      // The server adds three metrics of the process to the page, but not to Effect's registry.
      const [startTime, residentMemory, usedHeap] = yield* scrapeProcessMetrics
      assert.strictEqual(startTime, `process_start_time_seconds ${performance.timeOrigin / 1000}`)
      assert.match(residentMemory!, /^process_resident_memory_bytes [1-9]\d+$/)
      assert.match(usedHeap!, /^nodejs_heap_size_used_bytes [1-9]\d+$/)
      assert.notMatch(yield* PrometheusMetrics.format(), /^(process|nodejs)_/m)

      // The application's gauge of the same name replaces the server's.
      yield* Metric.update(Metric.gauge("process_resident_memory_bytes"), 7)
      const lines = yield* scrapeProcessMetrics
      assert.lengthOf(lines, 3)
      assert.include(lines, "process_resident_memory_bytes 7")
    }).pipe(
      // A registry of its own keeps that gauge away from the other tests.
      Effect.provideService(Metric.MetricRegistry, new Map())
    )
  )
})

describe("starting and stopping the server", () => {
  it.live(
    "a node does not start with an unusable `http` option, and its error names the option or address",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const { n1: peerAddress, n2: listen } = yield* addresses
        const members = { n1: peerAddress }
        /** Tries to start a node, and returns the message of its error. */
        const startError = (http: string | NodeHttp.Options, { insecure = false } = {}) =>
          Layer.build(NodeRaft.layer(Total, { nodeId: "n1", members, directory, http, insecure })).pipe(
            Effect.scoped,
            Effect.flip,
            Effect.map(({ message }) => message)
          )

        // A port alone is not an address.
        assert.match(yield* startError("7101"), /^http\.listen: invalid value "7101": expected an address/)
        // Other hosts can reach a wildcard address, so it needs `tls` or `insecure`.
        assert.match(yield* startError("0.0.0.0:7101"), /^http\.listen: .*Set tls, or insecure/)
        // It also needs `url`, because no URL can be derived from it.
        assert.match(yield* startError("0.0.0.0:7101", { insecure: true }), /^http\.url: /)

        assert.match(yield* startError({ listen, url: "db-1" }), /^http\.url: invalid value "db-1"/)
        assert.match(yield* startError({ listen, maxHeldBytes: -1 }), /^http\.maxHeldBytes: /)
        assert.match(yield* startError({ listen, keepAliveTimeout: NaN }), /^http\.keepAliveTimeout: /)

        // The node itself listens for its peers at this address.
        assert.match(
          yield* startError(peerAddress),
          /^Cannot listen for HTTP clients at .*: the address is in use/
        )
      })
  )

  it.live(
    "a node that has not joined a cluster answers a request with a cluster id with 503 and Retry-After",
    () =>
      Effect.gen(function* () {
        // This node waits to be added to a cluster, which never happens.
        const joining = Layer.provide(Total.layer({ nodeId: "n2", address: "memory:2", join: true }), [
          RaftTransport.layerMemory,
          RaftStorage.layerMemory
        ])
        const context = yield* Layer.build(Layer.provide(NodeHttp.layer({ listen: "127.0.0.1:0" }), joining))
        const { url } = Context.get(context, NodeHttp.Server)

        // With this header, a client names the cluster that it expects. Any id will do here.
        const { headers, status, text } = yield* ask(`${url}/status`, {
          headers: { "raft-cluster-id": "6f" }
        })
        assert.include(text, "does not belong to a cluster yet")
        assert.deepStrictEqual([status, headers.get("retry-after")], [503, "1"])
      })
  )

  it.live("an endless response from Server.stream ends without an error when the server stops", () =>
    Effect.gen(function* () {
      // The server stops at the end of this scope, after the response's headers have arrived.
      const response = yield* Effect.scoped(
        Effect.gen(function* () {
          const { server } = yield* start()
          const body = Stream.encodeText(Stream.concat(Stream.make("first"), Stream.never))
          yield* server.addRoute(HttpRouter.route("GET", "/endless", server.stream(body, "text/plain")))
          return yield* Effect.promise(() => fetch(`${server.url}/endless`))
        })
      )
      assert.strictEqual(yield* Effect.promise(() => response.text()), "first")
    })
  )

  it.live(
    "a write that is still running when the server stops gets no answer, because a 503 would mean that it had no effect",
    () =>
      Effect.gen(function* () {
        const begun = yield* Deferred.make<void>()
        // The server stops at the end of this scope, after the handler has begun.
        const { answer } = yield* Effect.scoped(
          Effect.gen(function* () {
            const { server } = yield* start()
            const write = Effect.andThen(Deferred.succeed(begun, undefined), Effect.never)
            yield* server.addRoute(HttpRouter.route("POST", "/write", write))
            const sent = fetch(`${server.url}/write`, { method: "POST" })
            // This becomes the status of the response, or the text of the error if there is no response.
            const answer = sent.then(({ status }) => status, String)
            yield* Deferred.await(begun)
            return { answer }
          })
        )
        assert.strictEqual(yield* Effect.promise(() => answer), "TypeError: fetch failed")
      })
  )
})
