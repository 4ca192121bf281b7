/** One of three nodes: `node node.ts n1`. The variable `PORT` changes the base of all ports, 7000. */
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Pool } from "./Pool.ts"

const nodeId = process.argv[2] ?? "n1"
const nodeNumber = Number(nodeId.slice(1))
const basePort = Number(process.env["PORT"] ?? 7000)
const address = (offset: number) => `127.0.0.1:${basePort + offset}`
const members = { n1: address(1), n2: address(2), n3: address(3) }
const options = {
  nodeId,
  members,
  http: address(100 + nodeNumber),
  clients: address(200 + nodeNumber),
  directory: `data/workers/${nodeId}`
}
NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Pool, options)))
