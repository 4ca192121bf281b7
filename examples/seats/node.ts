import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Seats } from "./Seats.ts"

const nodeNumber = Number(process.argv[2]) // 1, 2 or 3

const node = NodeRaft.layer(Seats, {
  nodeId: `n${nodeNumber}`,
  members: { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" },
  directory: `data/n${nodeNumber}`,
  http: `127.0.0.1:${7100 + nodeNumber}`,
  clients: `127.0.0.1:${7200 + nodeNumber}`
})
NodeRuntime.runMain(NodeRaft.launch(node))
