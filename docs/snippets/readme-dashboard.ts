import { Layer } from "effect"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Counter } from "./Counter.ts"

const members = { n1: "127.0.0.1:7001" }
const node = NodeRaft.layer(Counter, {
  nodeId: "n1",
  members,
  directory: "data/dashboard",
  http: "127.0.0.1:7101"
})
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Dashboard.layer, node)))
