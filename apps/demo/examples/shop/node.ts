/** One of the three processes: a node of the replicated state machine, and a runner of Effect's cluster. */
import { Layer } from "effect"
import { RaftCluster } from "@effect-raft/cluster"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import { NodeRuntime } from "@effect/platform-node"
import { Shop } from "./Shop.ts"

const [nodeId = "n1", basePort = "7000"] = process.argv.slice(2)
const address = (offset: number) => `127.0.0.1:${Number(basePort) + offset}`
const own = (offset: number) => address(offset + Number(nodeId.slice(1)))

const cluster = RaftCluster.layer({
  nodeId,
  members: { n1: address(1), n2: address(2), n3: address(3) },
  clients: own(10),
  runner: own(20),
  http: own(30),
  directory: `data/shop/${nodeId}`,
  keepFinished: "1 hour",
  fastFailover: true,
  sharding: { shardLockExpiration: "6 seconds" }
})
const app = Layer.merge(Shop, Dashboard.layer).pipe(Layer.provideMerge(cluster))
NodeRuntime.runMain(NodeRaft.launch(app))
