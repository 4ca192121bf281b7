/** A node of the shop with its web server. The arguments: the server's port, and the node's options as JSON. */
import * as Caller from "@effect-raft/core/Caller"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Record from "effect/Record"
import * as HttpRouter from "effect/http/HttpRouter"
import { Shop } from "./Shop.ts"

// The contract is taken from the machine, so that a release has to edit only one of them.
const names = new Set(["Buy", "Count"])
const { commands, queries = {} } = Shop.internals.machine.definition
const contract: {} = {
  commands: Record.filter(commands, (_, name) => names.has(name)),
  queries: Record.filter(queries, (_, name) => names.has(name))
}
const routes = MachineWeb.layer("shop", contract, Shop, { caller: () => Effect.succeed(Caller.web(null)) })
const server = WebServer.layer({ port: Number(process.argv[2]), drainDelay: 0 })
const app = Layer.provide(HttpRouter.serve(routes, { disableLogger: true }), server)

const node = NodeRaft.layer(Shop, JSON.parse(process.argv[3]!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(app, node)))
