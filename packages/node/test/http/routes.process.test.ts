/**
 * Routes that an application adds to the server of its node, and the rules that their annotations give them.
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

const start = (options?: Parameters<typeof Serving.layer>[0]) =>
  Effect.map(Layer.build(Layer.provideMerge(routes, Serving.layer(options))), (context) => ({
    server: Context.get(context, NodeHttp.Server),
    total: Context.get(context, Total)
  }))

const ask = (url: string, init?: RequestInit) =>
  Effect.promise(async () => {
    const response = await fetch(url, init)
    return { status: response.status, headers: response.headers, text: await response.text() }
  })

const add = { method: "POST", body: '{"by":2}', headers: { "content-type": "application/json" } }

describe("an endpoint of the application", () => {
  it.live("is served with the cluster's header, and is in the OpenAPI document", () =>
    Effect.gen(function* () {
      const { server, total } = yield* start()
      const { headers, status } = yield* ask(`${server.url}/add`, add)
      assert.strictEqual(status, 204)
      assert.match(headers.get("raft-cluster-id") ?? "", /^[0-9a-f]{32}$/)
      assert.strictEqual(yield* total.state(), 2)
      const { paths } = JSON.parse((yield* ask(`${server.url}/openapi.json`)).text) as { paths: object }
      assert.includeMembers(Object.keys(paths), ["/add", "/status"])
    })
  )

  it.live("gets its method, content type and cross-site rule from its definition", () =>
    Effect.gen(function* () {
      const { url } = (yield* start()).server
      const foreign = { "sec-fetch-site": "cross-site" }
      const answers = yield* Effect.all([
        ask(`${url}/add`),
        ask(`${url}/%61dd`, { ...add, headers: { "content-type": "text/plain" } }),
        ask(`${url}/add`, { ...add, headers: { ...add.headers, ...foreign } }),
        ask(`${url}/secret`, { headers: foreign }),
        ask(`${url}/echo/a`, { headers: foreign }),
        ask(`${url}/files/a:export`),
        ask(`${url}/files/a:export`, { headers: foreign })
      ])
      assert.deepStrictEqual(
        answers.map(({ status }) => status),
        [405, 415, 403, 403, 200, 204, 403]
      )
      assert.strictEqual(answers[0].headers.get("allow"), "POST")
    })
  )

  it.live("can take the rest of the path as its parameter", () =>
    Effect.gen(function* () {
      const { url } = (yield* start()).server
      assert.strictEqual((yield* ask(`${url}/echo/a//b%25%2Fc`)).text, '"a//b%/c"')
      assert.strictEqual((yield* ask(`${url}/echo/%E9`)).status, 400)
    })
  )

  it.live("needs the annotated role, and without an annotation a change needs an operator", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const authority = new Authority()
      const { url } = (yield* start({ tls: authority.issue(directory, { name: "n1", role: "node" }) })).server
      const statuses = (role: string) =>
        Effect.forEach(
          [
            HttpClientRequest.get(`${url}/echo/a`),
            HttpClientRequest.bodyText(HttpClientRequest.post(`${url}/add`), add.body, "application/json"),
            HttpClientRequest.post(`${url}/unannotated`),
            HttpClientRequest.get(`${url}/secret`)
          ],
          (request) => Effect.map(HttpClient.execute(request), ({ status }) => status)
        ).pipe(Effect.provide(NodeHttp.layerClient(authority.issue(directory, { name: role, role }))))
      assert.deepStrictEqual(yield* statuses("reader"), [200, 403, 403, 403])
      assert.deepStrictEqual(yield* statuses("writer"), [200, 204, 403, 403])
      assert.deepStrictEqual(yield* statuses("operator"), [200, 204, 204, 204])
    })
  )

  it.live("answers 503 and not 404 while the application is still starting", () =>
    Effect.gen(function* () {
      const listening = yield* Deferred.make<string>()
      const slow = Layer.effectDiscard(
        NodeHttp.Server.use(({ url }) => Effect.andThen(Deferred.succeed(listening, url), Effect.never))
      )
      yield* Effect.forkScoped(NodeRaft.launch(Layer.provideMerge(slow, Serving.layer())))
      const url = yield* Deferred.await(listening)
      assert.strictEqual((yield* ask(`${url}/add`, add)).status, 503)
      assert.strictEqual((yield* ask(`${url}/livez`)).status, 200)
    })
  )
})

it.live("a request never gets the rules of one route and the handler of another", () =>
  Effect.gen(function* () {
    const { server } = yield* start()
    const secret = HttpRouter.route("GET", "/private/*", HttpServerResponse.text("secret"))
    yield* server.addRoute(secret, { crossSite: false })
    yield* server.addRoute(HttpRouter.route("GET", "/:page", HttpServerResponse.text("page")))
    const { text } = yield* ask(`${server.url}/private`, { headers: { "sec-fetch-site": "cross-site" } })
    assert.strictEqual(text, "page")
  })
)

it.live.each([undefined, "caller", "operator", "open"] as const)(
  "a route for anyone is served only if it is declared open: access %s",
  (access) =>
    Effect.gen(function* () {
      const { server } = yield* start()
      const probe = HttpApiEndpoint.get("probe", "/probe").annotate(NodeHttp.Role, "anyone")
      const group = HttpApiGroup.make("probes").add(probe)
      const probes = HttpApi.make("probes").add(access ? group.annotate(NodeHttp.Access, access) : group)
      const handlers = HttpApiBuilder.group(probes, "probes", (all) => all.handle("probe", () => Effect.void))
      const plain = HttpRouter.route("GET", "/plain", HttpServerResponse.empty())
      const additions = {
        "/probe": Effect.provide(server.addApi(probes), handlers),
        "/plain": server.addRoute(plain, { role: "anyone", ...(access && { access }) })
      }
      for (const [path, addition] of Object.entries(additions)) {
        const result = yield* Effect.catchDefect(Effect.as(addition, "added"), Effect.succeed)
        assert.include(String(result), access === "open" ? "added" : `GET ${path}: the role "anyone"`)
        assert.strictEqual((yield* ask(server.url + path)).status, access === "open" ? 204 : 404)
      }
    })
)

it.live("a node without a cluster asks a client that expects one to retry after a second", () =>
  Effect.gen(function* () {
    const joining = Layer.provide(Total.layer({ nodeId: "n2", address: "memory:2", join: true }), [
      RaftTransport.layerMemory,
      RaftStorage.layerMemory
    ])
    const context = yield* Layer.build(Layer.provide(NodeHttp.layer({ listen: "127.0.0.1:0" }), joining))
    const { url } = Context.get(context, NodeHttp.Server)
    const { headers, status, text } = yield* ask(`${url}/status`, { headers: { "raft-cluster-id": "6f" } })
    assert.include(text, "does not belong to a cluster yet")
    assert.deepStrictEqual([status, headers.get("retry-after")], [503, "1"])
  })
)

it.live("/metrics samples the application's gauges first", () =>
  Effect.gen(function* () {
    const { server } = yield* start()
    yield* server.onScrape(Metric.update(Metric.gauge("test_sampled"), 7))
    assert.match((yield* ask(`${server.url}/metrics`)).text, /^test_sampled 7$/m)
  })
)

it.live("/metrics has each metric of the process once, also if the application registers one of them", () =>
  Effect.gen(function* () {
    const { server } = yield* start()
    const scrape = Effect.map(ask(`${server.url}/metrics`), ({ text }) =>
      text.match(/^(process|nodejs)_.*/gm)!
    )
    const [started, resident, heap] = yield* scrape
    assert.strictEqual(started, `process_start_time_seconds ${performance.timeOrigin / 1000}`)
    assert.match(resident!, /^process_resident_memory_bytes [1-9]\d+$/)
    assert.match(heap!, /^nodejs_heap_size_used_bytes [1-9]\d+$/)
    assert.notMatch(yield* PrometheusMetrics.format(), /^(process|nodejs)_/m)

    yield* Metric.update(Metric.gauge("process_resident_memory_bytes"), 7)
    const lines = yield* scrape
    assert.lengthOf(lines, 3)
    assert.include(lines, "process_resident_memory_bytes 7")
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.live("an endless response ends without an error when the server stops", () =>
  Effect.gen(function* () {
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
  "a request that outlasts the stop gets no answer, because a 503 would mean that it had no effect",
  () =>
    Effect.gen(function* () {
      const begun = yield* Deferred.make<void>()
      const { answer } = yield* Effect.scoped(
        Effect.gen(function* () {
          const { server } = yield* start()
          const write = Effect.andThen(Deferred.succeed(begun, undefined), Effect.never)
          yield* server.addRoute(HttpRouter.route("POST", "/write", write))
          const sent = fetch(`${server.url}/write`, { method: "POST" })
          const answer = sent.then(({ status }) => status, String)
          return yield* Effect.as(Deferred.await(begun), { answer })
        })
      )
      assert.strictEqual(yield* Effect.promise(() => answer), "TypeError: fetch failed")
    })
)

it.live("invalid HTTP options are refused with their name", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const { n1, n2 } = yield* addresses
    const refusal = (http: string | NodeHttp.Options, insecure = false) =>
      Layer.build(NodeRaft.layer(Total, { nodeId: "n1", members: { n1 }, directory, http, insecure })).pipe(
        Effect.scoped,
        Effect.flip,
        Effect.map(({ message }) => message)
      )
    assert.match(yield* refusal("7101"), /^http\.listen: invalid value "7101": expected an address/)
    assert.match(yield* refusal("0.0.0.0:7101"), /^http\.listen: .*Set tls, or insecure/)
    assert.match(yield* refusal("0.0.0.0:7101", true), /^http\.url: /)
    assert.match(yield* refusal({ listen: n2, url: "db-1" }), /^http\.url: invalid value "db-1"/)
    assert.match(yield* refusal({ listen: n2, maxHeldBytes: -1 }), /^http\.maxHeldBytes: /)
    assert.match(yield* refusal({ listen: n2, keepAliveTimeout: NaN }), /^http\.keepAliveTimeout: /)
    assert.match(yield* refusal(n1), /^Cannot listen for HTTP clients at .*: the address is in use/)
  })
)
