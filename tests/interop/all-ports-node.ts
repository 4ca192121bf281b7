/**
 * The program of one node in `rolling-restart.clients.test.ts`, which runs it as a process. The node runs the
 * key-value store, and accepts writes on all four kinds of port that a client can use: the node's HTTP API,
 * the library's native protocol, etcd's API, and an application's web server.
 *
 * The only argument is a JSON object with the node's options, which include the addresses of the first two,
 * and with the fields `etcd` and `web` for the other two.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as EtcdServer from "@effect-raft/etcd/EtcdServer"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"

const { etcd, web, ...options } = JSON.parse(process.argv[2]!) as NodeRaft.Options & {
  /** The address for etcd's API, as HOST:PORT. */
  readonly etcd: string
  /** The port of the web server. */
  readonly web: number
}

/** The web server's only route. It writes one byte to the key. */
const putRoute = HttpRouter.add("PUT", "/kv/:key", () =>
  Effect.gen(function* () {
    const { key } = yield* HttpRouter.params
    const kv = yield* Kv
    yield* Caller.asServer(kv.put(key!, new Uint8Array(1)))
    return HttpServerResponse.text("ok")
  })
)
const webServer = Layer.provide(
  HttpRouter.serve(putRoute, { disableLogger: true }),
  // When the node is stopped, `/readyz` fails for this long while the server still serves requests.
  WebServer.layer({ port: web, drainDelay: "1 second" })
)

Layer.mergeAll(KvHttp.layer, EtcdServer.layer({ listen: etcd }), webServer).pipe(
  Layer.provide(Kv.layer),
  Layer.provideMerge(NodeRaft.layer(KvMachine, options)),
  NodeRaft.launch,
  NodeRuntime.runMain
)
