import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Seats } from "./Seats.ts"

const n = Number(process.argv[2])

const node = NodeRaft.layer(Seats, {
  nodeId: `n${n}`,
  members: { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" },
  directory: `data/n${n}`,
  http: `127.0.0.1:${7100 + n}`,
  clients: `127.0.0.1:${7200 + n}`
})
NodeRuntime.runMain(NodeRaft.launch(node))
