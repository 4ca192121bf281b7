/**
 * Checks what a request gets from an admin port without TLS if it has only what a URL can give it, as when an
 * application previews a visitor's link. It tries each route in `roles/Table.ts`, which has all of them.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { ClusterMachine, RaftWorkflowsHttp } from "@effect-raft/workflows"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import type { OpenApi } from "effect/http-api"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Http from "../support/Http.ts"
import * as HttpProbe from "../support/HttpProbe.ts"
import { toQuestion } from "./roles/Requests.ts"
import { table } from "./roles/Table.ts"

/** The routes that need no header. Add one only if its answer can't contain the application's data. */
const routesWithoutData = [
  "GET /livez",
  "GET /readyz",
  "GET /status",
  "GET /health",
  "GET /ok-to-stop",
  "GET /metrics",
  "GET /docs",
  "GET /openapi.json",
  "GET /reports",
  "GET /events"
]

/** The store's clients, such as `curl`, rely on reaching these with a URL alone. */
const storeRoutes = ["GET /kv", "GET /kv/:key", "GET /history", "PUT /kv/:key", "DELETE /kv/:key"]

/** The dashboard's static files are left out, because a request for one would build the page. */
const routes = Object.keys(table.http).filter((route) => route !== "GET /" && route !== "GET /:file")

const urlOf = <E>(layer: Layer.Layer<NodeHttp.Server, E>) =>
  Effect.map(Layer.build(layer), (context) => Context.get(context, NodeHttp.Server).url)

/** Starts a node with all of our routes, and returns its URL. */
const startNode = Layer.mergeAll(KvHttp.layer, RaftWorkflowsHttp.layer, Dashboard.layer).pipe(
  Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
  Layer.provide(Kv.layer),
  Layer.provide(
    StateMachine.layer([KvMachine, ClusterMachine], {
      nodeId: "n1",
      members: { n1: "memory:1" },
      config: LongTimeouts.soleConfig
    })
  ),
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  urlOf,
  Effect.tap(Http.awaitReady)
)

/** Starts a dashboard such as that of `effect-raft up` in front of a node, and returns its URL. */
const startGateway = (url: string) =>
  Dashboard.layerGateway({
    nodes: () => [{ id: "n1", url }],
    stateOf: () => undefined,
    cause: () => Effect.void
  }).pipe(Layer.provideMerge(NodeHttp.layerServer({ listen: "127.0.0.1:0" })), urlOf)

/** Whether a request with these headers is refused for lack of the header. */
const isRefused = (url: string, route: string, headers: Record<string, string>) =>
  Effect.promise(async () => {
    const { body, method, path, type = "text/plain" } = toQuestion(route)
    const response = await fetch(url + path, {
      method,
      headers: { "content-type": type, ...headers },
      body: body === undefined ? null : String(body)
    })
    if (response.status === 403) return (await response.text()).includes("HeaderMissing")
    // The body may be an endless stream.
    await response.body?.cancel()
    return false
  })

const listAdmitted = (url: string, candidates: ReadonlyArray<string>, headers: Record<string, string>) =>
  Effect.filter(candidates, (route) => Effect.map(isRefused(url, route, headers), (refused) => !refused))

it.live("without the header, a node admits only monitoring and the store's routes, and with it all", () =>
  Effect.gen(function* () {
    const url = yield* startNode
    const admitted = yield* listAdmitted(url, routes, {})
    expect(new Set(admitted)).toEqual(new Set([...routesWithoutData, ...storeRoutes]))
    expect(yield* listAdmitted(url, routes, Http.requestHeader)).toEqual(routes)
  })
)

it.live("a gateway passes on the client's header, and adds none of its own", () =>
  Effect.gen(function* () {
    const url = yield* Effect.flatMap(startNode, startGateway)
    yield* Effect.repeat(Http.request("GET", `${url}/readyz`), { until: ({ status }) => status === 200 })
    const forwarded = ["GET /kv", "GET /backup", "GET /leader/activity", "POST /call"]
    expect(yield* listAdmitted(url, forwarded, {})).toEqual(["GET /kv"])
    expect(yield* listAdmitted(url, forwarded, Http.requestHeader)).toEqual(forwarded)
  })
)

it.live("the cluster's id stands in for the header, but nothing that a URL or a browser supplies does", () =>
  Effect.gen(function* () {
    const port = Number(new URL(yield* startNode).port)
    const statusOf = (path: string, headers: Record<string, string> = {}) =>
      Effect.map(HttpProbe.send({ port, path, headers }), ({ status }) => status)

    expect(yield* statusOf("/%62ackup")).toBe(403)
    expect(yield* statusOf("/backup?raft-request=1")).toBe(403)
    expect(yield* statusOf("/backup", { authorization: `Basic ${btoa("ann:secret")}` })).toBe(403)
    expect(yield* statusOf("/backup", { "sec-fetch-site": "none" })).toBe(403)

    // The CLI and the followers of 31f6adde3 send only this header, and must work during a rollout.
    const { headers } = yield* HttpProbe.send({ port, path: "/status" })
    expect(yield* statusOf("/backup", { "raft-cluster-id": String(headers["raft-cluster-id"]) })).toBe(200)
  })
)

it.live("/openapi.json lists the header where it is needed, so that the page /docs sends it", () =>
  Effect.gen(function* () {
    const { text } = yield* Http.request("GET", `${yield* startNode}/openapi.json`)
    const { paths } = JSON.parse(text) as OpenApi.OpenAPISpec
    const parametersOf = (path: string) => paths[path]!.get!.parameters.map(({ name }) => name)
    expect(parametersOf("/backup")).toEqual(["raft-request"])
    expect(parametersOf("/workflows/{id}")).toEqual(["id", "raft-request"])
    expect(parametersOf("/status")).toEqual([])
  })
)
