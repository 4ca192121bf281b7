/** One of three nodes: `node node.ts n1`. `PORT` moves their ports from 7000. */
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Pool } from "./Pool.ts"

const nodeId = process.argv[2] ?? "n1"
const n = Number(nodeId.slice(1))
const at = (offset: number) => `127.0.0.1:${Number(process.env["PORT"] ?? 7000) + offset}`
const members = { n1: at(1), n2: at(2), n3: at(3) }
const options = {
  nodeId,
  members,
  http: at(100 + n),
  clients: at(200 + n),
  directory: `data/workers/${nodeId}`
}
NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Pool, options)))
