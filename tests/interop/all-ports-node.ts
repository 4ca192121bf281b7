/** A node of the store with all four ports. Its argument is the options, with `etcd` and `web`, as JSON. */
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
  readonly etcd: string
  readonly web: number
}

const route = HttpRouter.add("PUT", "/kv/:key", () =>
  Effect.gen(function* () {
    const { key } = yield* HttpRouter.params
    yield* (yield* Kv).put(key!, new Uint8Array(1))
    return HttpServerResponse.text("ok")
  })
)
const webServer = Layer.provide(
  HttpRouter.serve(route, { disableLogger: true }),
  WebServer.layer({ port: web, drainDelay: "1 second" })
)

Layer.mergeAll(KvHttp.layer, EtcdServer.layer({ listen: etcd }), webServer).pipe(
  Layer.provide(Kv.layer),
  Layer.provideMerge(NodeRaft.layer(KvMachine, options)),
  NodeRaft.launch,
  NodeRuntime.runMain
)
