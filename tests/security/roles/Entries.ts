/**
 * Starts a node with TLS and every API in this process, and tries each of its _entries_. An entry is a way
 * into the node: an HTTP route, a method of the etcd API, a kind of request in the native protocol, or a
 * method of the key-value store. (It has nothing to do with the entries of the log.)
 *
 * The lists of entries are taken from the library's code, and not written by hand. That is how
 * `roles.process.test.ts` notices a new entry that has no row in `Table.ts`.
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

/**
 * The entries of one API, by their names in `Table.ts`. Each Effect sends sample requests to its entry, in
 * every form that the entry has, such as GET and HEAD. It returns each answer or error as text, in which the
 * test looks for a refusal.
 */
export type Entries = Record<string, Effect.Effect<ReadonlyArray<string>>>

const loopback = (port: number) => `127.0.0.1:${port}`

/**
 * Starts the only node of a cluster, and waits until it is ready. Besides `entriesFor`, it returns the node's
 * ports as `spec`, and `issue`, which makes a certificate with a name and an optional role.
 */
export const startNode = Effect.gen(function* () {
  const ca = new Authority()
  const directory = yield* temporaryDirectory
  const issue = (name: string, role?: string) => ca.issue(directory, { name, role: role ?? null })
  const spec = (yield* Serving.nodeSpecs(1))[0]!
  const tls = issue("n1", "node")
  const node = NodeRaft.layer([KvMachine, ClusterMachine], {
    nodeId: "n1",
    members: { n1: loopback(spec.peerPort) },
    directory: spec.directory,
    http: loopback(spec.httpPort),
    clients: loopback(spec.clientsPort),
    config: LongTimeouts.soleConfig,
    tls
  })
  const etcd = EtcdServer.layer({ listen: loopback(spec.etcdPort), tls })
  const apis = Layer.mergeAll(KvHttp.layer, RaftWorkflowsHttp.layer, Dashboard.layer, etcd)
  const routes = yield* recordRoutes(Layer.build(apis.pipe(Layer.provide(Kv.layer), Layer.provide(node))))
  const ask = Requests.makeHttp(spec.httpPort, tls)
  yield* until(Effect.map(ask({ method: "GET", path: "/readyz" }), ({ status }) => status === 200))

  /**
   * The entries of each API, as a client with this certificate uses them. The sample requests that need a
   * lease use the one with the id `lease`.
   */
  const entriesFor = Effect.fnUntraced(function* (client: Files, lease: bigint) {
    return {
      http: httpEntries(spec, client, routes),
      etcd: yield* etcdEntries(spec, client, lease),
      etcdPages: etcdPages(spec, client),
      native: nativeEntries(spec, client),
      store: yield* storeEntries(spec, client, lease)
    }
  })
  return { entriesFor, issue, spec }
})

/**
 * Runs `build`, and returns each route that is added to a router meanwhile, such as "GET /kv/:key". It spies
 * on the routers' method `on`, because `/openapi.json` lacks the routes that are not part of an `HttpApi`.
 */
const recordRoutes = <A, E, R>(build: Effect.Effect<A, E, R>) =>
  Effect.acquireUseRelease(
    Effect.sync(() => vi.spyOn(Object.getPrototypeOf(FindMyWay.make()) as FindMyWay.Router<unknown>, "on")),
    ({ mock }) =>
      Effect.map(build, () =>
        mock.calls.map(([method, path]) => {
          const methods = typeof method === "string" ? method : Array.from(method).join()
          // A parameter may be followed by a regular expression in parentheses, which is left out.
          return `${methods} ${path.replace(/\(.*\)/, "")}`
        })
      ),
    (spy) => Effect.sync(() => spy.mockRestore())
  )

/** Sends HTTP requests one after another, and returns each answer as "<status> <body>". */
const askAll = (ask: ReturnType<typeof Requests.makeHttp>, questions: ReadonlyArray<Requests.HttpQuestion>) =>
  Effect.forEach(questions, (question) =>
    Effect.map(ask(question), ({ status, text }) => `${status} ${text}`)
  )

/** The routes of the admin port. A route for GET is also tried with HEAD. */
const httpEntries = ({ httpPort }: Serving.NodeSpec, tls: Files, routes: ReadonlyArray<string>): Entries => {
  const ask = Requests.makeHttp(httpPort, tls)
  return Record.fromIterableWith(routes, (route) => {
    const question = Requests.toQuestion(route)
    const head = question.method === "GET" ? [{ ...question, method: "HEAD" }] : []
    return [route, askAll(ask, [question, ...head])]
  })
}

/** A gRPC client of the node's etcd API, with this certificate. */
export const connectEtcd = ({ etcdPort }: Serving.NodeSpec, tls: Files) =>
  EtcdClient.make({ endpoint: `https://${loopback(etcdPort)}`, tls, timeout: LongTimeouts.client.timeout })

/** The methods of the etcd API. Each is called in gRPC, and then at each of its paths in the JSON gateway. */
const etcdEntries = Effect.fnUntraced(function* (spec: Serving.NodeSpec, tls: Files, lease: bigint) {
  const etcd = yield* connectEtcd(spec, tls)
  const ask = Requests.makeHttp(spec.etcdPort, tls)

  const callInGrpc = (name: Methods.Name, request: object) => {
    // The names are known only at run time, so each is cast to one method of its kind.
    const firstResponse: Effect.Effect<object, Error> =
      Methods.any(name).kind === "Unary"
        ? etcd.call(name as "Range", request)
        : Effect.flatMap(
            Stream.runHead(etcd.stream(name as "Watch", Stream.make(request))),
            Effect.fromOption
          )
    return Effect.match(firstResponse, {
      // The refusal of a watch can be a normal response, with a `cancel_reason`.
      onSuccess: (response) => ("cancel_reason" in response ? String(response.cancel_reason) : "done"),
      onFailure: ({ message }) => message
    })
  }

  const callInGateway = (name: Methods.Name, request: object) => {
    const method = Methods.any(name)
    const codec = method.request()
    // Encoding and decoding fills in the fields that the sample leaves out.
    const completeRequest = codec.decode(codec.encode(request))
    const body = JSON.stringify(Json.from(codec.descriptor, completeRequest))
    const questions = method.paths.map((path) => ({ method: "POST", path: `/v3/${path}`, body }))
    return askAll(ask, questions)
  }

  const send = Effect.fnUntraced(function* (name: Methods.Name, request: object) {
    const grpcAnswer = yield* callInGrpc(name, request)
    const gatewayAnswers = yield* callInGateway(name, request)
    return [grpcAnswer, ...gatewayAnswers]
  })

  const requests = EtcdRequests.requests(lease)
  // The role that a `Txn` needs depends on whether it writes. This one hides its put in a nested transaction.
  const innerTxn = { success: [{ request: { _tag: "request_put", value: { key: bytes("k") } } }] }
  const writingTxn = { success: [{ request: { _tag: "request_txn", value: innerTxn } }] }
  return {
    ...Record.fromIterableWith(Methods.names, (name) => [name, send(name, requests[name])]),
    "Txn with a write": send("Txn", writingTxn)
  }
})

/** The other paths of the etcd port: the version, the metrics and the health probes. */
const etcdPages = ({ etcdPort }: Serving.NodeSpec, tls: Files): Entries => {
  const ask = Requests.makeHttp(etcdPort, tls)
  // Only the paths are needed, so the handlers are made from dummy arguments.
  const pages = Gateway.makePages({ metrics: Effect.succeed(""), version: "" })
  const paths = [...pages.keys(), ...Probes.make({} as Backend).keys()]
  return Record.fromIterableWith(paths, (path) => [path, askAll(ask, [{ method: "GET", path }])])
}

/**
 * The kinds of requests in the native protocol. A request counts as "taken" unless it fails at once. If the
 * node refuses the whole connection, that error is the only answer.
 */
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

/** A native client of the key-value store, with this certificate. With `exactlyOnce`, it uses a session. */
export const connectStore = ({ clientsPort }: Serving.NodeSpec, tls: Files, exactlyOnce = false) => {
  const options = { endpoints: [loopback(clientsPort)], tls, exactlyOnce, ...LongTimeouts.client }
  return Effect.map(Layer.build(NodeRaft.layerClient(KvMachine, options)), Context.get(KvMachine))
}

/** A method of the key-value store, of which only the kinds of errors matter here. */
type StoreMethod = (payload: object) => Effect.Effect<unknown, RaftError | { readonly _tag: "declared" }>

/**
 * The methods of the key-value store, called by a native client. The samples are the calls in `KvCalls`,
 * which the tests of the stored formats also use. A method can have several.
 */
const storeEntries = Effect.fnUntraced(function* (spec: Serving.NodeSpec, tls: Files, lease: bigint) {
  const store = yield* connectStore(spec, tls)
  // `Watch` is a stream, so it is wrapped in a call that watches all keys and returns the first item.
  const allKeys = { range: { from: "", to: null }, after: 0, entries: "First", previous: true } as const
  const methods = {
    ...store,
    Watch: () => Stream.runHead(store.Watch(() => allKeys))
  } as unknown as Record<string, StoreMethod>
  const send = ({ _tag, ...payload }: { readonly _tag: string }) =>
    Effect.match(methods[_tag]!("lease" in payload ? { ...payload, lease } : payload), {
      onSuccess: () => "done",
      onFailure: (error) => (error._tag === "RaftError" ? specificOf(error.reason).message : error._tag)
    })
  const samples = [...KvCalls.commands, ...KvCalls.queries, { _tag: "Watch" }]
  const { commands, queries, streams } = KvMachine.internals.machine.definition
  return Record.map({ ...commands, ...queries, ...streams }, (_, name) => {
    const samplesOfMethod = samples.filter(({ _tag }) => _tag === name)
    return Effect.forEach(samplesOfMethod, send)
  })
})
