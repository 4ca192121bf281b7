/** All groups in one process, which shares its ports and its directory among them. */
import { Layer } from "effect"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeHttp, NodeRaft } from "@effect-raft/node"
import { NodeRuntime } from "@effect/platform-node"
import { Votes } from "./Votes.ts"

const members = { n1: "127.0.0.1:7001" }
const attributes = { groupsHttp: "http://127.0.0.1:7101" }
const app = NodeHttp.layerGroups(Votes.Nodes, { listen: "127.0.0.1:7101", routes: Dashboard.layer }).pipe(
  Layer.provide(Votes.layer({ nodeId: "n1", members, attributes })),
  Layer.provide(
    NodeRaft.layerServices({ listen: members.n1, clients: "127.0.0.1:7201", directory: "data/n1" })
  )
)
NodeRuntime.runMain(Layer.launch(app))
