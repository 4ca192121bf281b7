import { Caller } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { MachineWeb, WebServer } from "@effect-raft/web"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Effect, Layer } from "effect"
import { HttpRouter } from "effect/http"
import { contract } from "./contract.ts"
import { SeatShop } from "./SeatShop.ts"

const Routes = MachineWeb.layer("shop", contract, SeatShop, {
  // There is no login yet, so every visitor is anonymous.
  caller: () => Effect.succeed(Caller.web(null))
})

const Web = HttpRouter.serve(Routes).pipe(Layer.provide(WebServer.layer({ port: 7300, drainDelay: 0 })))

const Node = NodeRaft.layer(SeatShop, {
  nodeId: "n1",
  members: { n1: "127.0.0.1:7001" },
  directory: "data/n1"
})

NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Web, Node)))
