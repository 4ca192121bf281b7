/**
 * A node of the shop of `effect-raft init` that also runs `Profiles`. Arguments: its options as JSON, and the
 * port of `Profiles`.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as Effect from "effect/Effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { createServer } from "node:http"
import { App } from "../../../examples/shop/src/App.ts"
import { Shop } from "../../../examples/shop/src/Shop.ts"
import { Api, contract, Profiles } from "./Profiles.ts"

const [options, port] = process.argv.slice(2)

const routes = Layer.provide(
  HttpApiBuilder.layer(Api),
  MachineWeb.layerGroup(Api, "profiles", contract, Profiles, {
    caller: () => Effect.succeed(Caller.web(null))
  })
)
const server = NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: Number(port) })
const Web = Layer.fresh(Layer.provide(HttpRouter.serve(routes, { disableLogger: true }), server))

const node = NodeRaft.layer([Shop, Profiles], JSON.parse(options!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Layer.merge(App, Web), node)))
