/**
 * A node with TLS and every API, and its entries. They are taken from the code, so a new one is among them.
 */
import { ClusterMachine, RaftWorkflowsHttp } from "@effect-raft/workflows"
import { type RaftError, specificOf } from "@effect-raft/core/RaftError"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { EtcdClient, EtcdServer } from "@effect-raft/etcd"
import * as Json from "@effect-raft/etcd/internal/protocol/Json"
import * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import * as Gateway from "@effect-raft/etcd/internal/server/Gateway"
import * as Probes from "@effect-raft/etcd/internal/server/Probes"
import type { Backend } from "@effect-raft/etcd/internal/services/Backend"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import * as ClientFrame from "@effect-raft/transport-tcp/internal/clients/ClientFrame"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Record from "effect/Record"
import * as Stream from "effect/Stream"
import * as FindMyWay from "effect/http/FindMyWay"
import { vi } from "vitest"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as KvCalls from "../../release/formats/KvCalls.ts"
import { temporaryDirectory, until } from "../../support/Command.ts"
import * as Serving from "../../support/Serving.ts"
import * as EtcdRequests from "./EtcdRequests.ts"
import * as Requests from "./Requests.ts"
import { bytes } from "./Users.ts"

/** Each effect uses its entry in every form that the entry has, and returns the answers or errors as text. */
export type Entries = Record<string, Effect.Effect<ReadonlyArray<string>>>

const loopback = (port: number) => `127.0.0.1:${port}`

export const startNode = Effect.gen(function* () {
  const [authority, directory] = [new Authority(), yield* temporaryDirectory]
  const issue = (name: string, role?: string) => authority.issue(directory, { name, ...(role && { role }) })
  const place = (yield* Serving.nodeSpecs(1))[0]!
  const tls = issue("n1", "node")
  const node = NodeRaft.layer([KvMachine, ClusterMachine], {
    nodeId: "n1",
    members: { n1: loopback(place.peerPort) },
    directory: place.directory,
    http: loopback(place.httpPort),
    clients: loopback(place.clientsPort),
    config: LongTimeouts.soleConfig,
    tls
  })
  const etcd = EtcdServer.layer({ listen: loopback(place.etcdPort), tls })
  const apis = Layer.mergeAll(KvHttp.layer, RaftWorkflowsHttp.layer, Dashboard.layer, etcd)
  const routes = yield* recordRoutes(Layer.build(apis.pipe(Layer.provide(Kv.layer), Layer.provide(node))))
  const ask = Requests.makeHttp(place.httpPort, tls)
  yield* until(Effect.map(ask({ method: "GET", path: "/readyz" }), ({ status }) => status === 200))

  /** The entries for a client with this certificate. Requests about a lease name `lease`. */
  const entriesFor = Effect.fnUntraced(function* (client: Files, lease: bigint) {
    return {
      http: httpEntries(place, client, routes),
      etcd: yield* etcdEntries(place, client, lease),
      etcdPages: etcdPages(place, client),
      native: nativeEntries(place, client),
      store: yield* storeEntries(place, client, lease)
    }
  })
  return { entriesFor, issue, place }
})

/** Watches the routers themselves, because `/openapi.json` lacks the routes that are not part of an API. */
const recordRoutes = <A, E, R>(build: Effect.Effect<A, E, R>) =>
  Effect.acquireUseRelease(
    Effect.sync(() => vi.spyOn(Object.getPrototypeOf(FindMyWay.make()) as FindMyWay.Router<unknown>, "on")),
    ({ mock }) =>
      Effect.map(build, () =>
        mock.calls.map(([method, path]) => {
          const methods = typeof method === "string" ? method : Array.from(method).join()
          return `${methods} ${path.replace(/\(.*\)/, "")}`
        })
      ),
    (spy) => Effect.sync(() => spy.mockRestore())
  )

const askAll = (ask: ReturnType<typeof Requests.makeHttp>, questions: ReadonlyArray<Requests.HttpQuestion>) =>
  Effect.forEach(questions, (question) =>
    Effect.map(ask(question), ({ status, text }) => `${status} ${text}`)
  )

const httpEntries = ({ httpPort }: Serving.NodeSpec, tls: Files, routes: ReadonlyArray<string>): Entries => {
  const ask = Requests.makeHttp(httpPort, tls)
  return Record.fromIterableWith(routes, (route) => {
    const question = Requests.toQuestion(route)
    const head = question.method === "GET" ? [{ ...question, method: "HEAD" }] : []
    return [route, askAll(ask, [question, ...head])]
  })
}

export const connectEtcd = ({ etcdPort }: Serving.NodeSpec, tls: Files) =>
  EtcdClient.make({ endpoint: `https://${loopback(etcdPort)}`, tls, timeout: LongTimeouts.client.timeout })

const etcdEntries = Effect.fnUntraced(function* (place: Serving.NodeSpec, tls: Files, lease: bigint) {
  const etcd = yield* connectEtcd(place, tls)
  const ask = Requests.makeHttp(place.etcdPort, tls)
  const send = Effect.fnUntraced(function* (name: Methods.Name, request: object) {
    const { kind, paths, request: codec } = Methods.any(name)
    const response: Effect.Effect<object, Error> =
      kind === "Unary"
        ? etcd.call(name as "Range", request)
        : Effect.flatMap(
            Stream.runHead(etcd.stream(name as "Watch", Stream.make(request))),
            Effect.fromOption
          )
    const inGrpc = yield* Effect.match(response, {
      onSuccess: (message) => ("cancel_reason" in message ? String(message.cancel_reason) : "done"),
      onFailure: ({ message }) => message
    })
    const body = JSON.stringify(Json.from(codec().descriptor, codec().decode(codec().encode(request))))
    const questions = paths.map((path) => ({ method: "POST", path: `/v3/${path}`, body }))
    return [inGrpc, ...(yield* askAll(ask, questions))]
  })
  const requests = EtcdRequests.requests(lease)
  const write = { success: [{ request: { _tag: "request_put", value: { key: bytes("k") } } }] }
  return {
    ...Record.fromIterableWith(Methods.names, (name) => [name, send(name, requests[name])]),
    "Txn with a write": send("Txn", { success: [{ request: { _tag: "request_txn", value: write } }] })
  }
})

const etcdPages = ({ etcdPort }: Serving.NodeSpec, tls: Files): Entries => {
  const ask = Requests.makeHttp(etcdPort, tls)
  const pages = Gateway.makePages({ metrics: Effect.succeed(""), version: "" })
  const paths = [...pages.keys(), ...Probes.make({} as Backend).keys()]
  return Record.fromIterableWith(paths, (path) => [path, askAll(ask, [{ method: "GET", path }])])
}

const nativeEntries = ({ clientsPort }: Serving.NodeSpec, tls: Files): Entries =>
  Record.map(ClientFrame.requestKinds, (kind) => {
    const requests = Requests.nativeRequests(kind)
    return Effect.match(Requests.sendNative(clientsPort, tls, requests), {
      onSuccess: (answers) =>
        requests.map((request) => {
          const answer = answers.find(({ id }) => id === request.id)
          return answer?._tag === "Failed" ? answer.reason.message : "taken"
        }),
      onFailure: ({ message }) => [message]
    })
  })

export const connectStore = ({ clientsPort }: Serving.NodeSpec, tls: Files, exactlyOnce = false) => {
  const options = { endpoints: [loopback(clientsPort)], tls, exactlyOnce, ...LongTimeouts.client }
  return Effect.map(Layer.build(NodeRaft.layerClient(KvMachine, options)), Context.get(KvMachine))
}

const storeEntries = Effect.fnUntraced(function* (place: Serving.NodeSpec, tls: Files, lease: bigint) {
  const store = yield* connectStore(place, tls)
  const everything = { range: { from: "", to: null }, after: 0, entries: "First", previous: true } as const
  const methods = {
    ...store,
    Watch: () => Stream.runHead(store.Watch(() => everything))
  } as unknown as Record<
    string,
    (payload: object) => Effect.Effect<unknown, RaftError | { readonly _tag: "declared" }>
  >
  const send = ({ _tag, ...payload }: { readonly _tag: string }) =>
    Effect.match(methods[_tag]!("lease" in payload ? { ...payload, lease } : payload), {
      onSuccess: () => "done",
      onFailure: (error) => (error._tag === "RaftError" ? specificOf(error.reason).message : error._tag)
    })
  const calls = [...KvCalls.commands, ...KvCalls.queries, { _tag: "Watch" }]
  const { commands, queries, streams } = KvMachine.internals.machine.definition
  return Record.map({ ...commands, ...queries, ...streams }, (_, name) =>
    Effect.forEach(
      calls.filter(({ _tag }) => _tag === name),
      send
    )
  )
})
