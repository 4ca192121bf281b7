import { NodeRaft } from "@effect-raft/node"
import { MachineWeb, WebServer } from "@effect-raft/web"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Layer } from "effect"
import { HttpRouter } from "effect/http"
import { Bookings } from "./Bookings.ts"
import { caller, Login } from "./Login.ts"
import { RestShop } from "./RestShop.ts"

const Routes = Layer.merge(
  // These routes call the machine as the server itself.
  Login,
  // These call it as the user who has sent the request.
  Layer.provide(Bookings, MachineWeb.layerCaller({ caller }))
)

// `drainDelay: 0` lets the server stop at once. Behind a proxy, leave it out.
const Web = HttpRouter.serve(Routes).pipe(Layer.provide(WebServer.layer({ port: 7300, drainDelay: 0 })))

const Node = NodeRaft.layer(RestShop, {
  nodeId: "n1",
  members: { n1: "127.0.0.1:7001" },
  directory: "data/n1"
})

NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Web, Node)))
