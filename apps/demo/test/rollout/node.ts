/** A node of the shop with its web server. The arguments are the server's port, and the node's options as JSON. */
import { createServer } from "node:http"
import * as MachineApi from "@effect-raft/core/MachineApi"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Shop } from "./Shop.ts"

const Api = HttpApi.make("tickets").add(MachineApi.group("shop", Shop, ["Buy", "Count"]))
const routes = Layer.provide(HttpApiBuilder.layer(Api), MachineApi.layer(Api, "shop", Shop))
const server = NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: Number(process.argv[2]) })
const app = Layer.provide(HttpRouter.serve(routes, { disableLogger: true }), server)

const node = NodeRaft.layer(Shop, JSON.parse(process.argv[3]!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(app, node)))
