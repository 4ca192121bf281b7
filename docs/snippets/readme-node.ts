import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Counter } from "./Counter.ts"

const n = Number(process.argv[2])
const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const node = NodeRaft.layer(Counter, {
  nodeId: `n${n}`,
  ...(n <= 3 ? { members } : { join: true, address: `127.0.0.1:${7000 + n}` }),
  directory: `data/n${n}`,
  http: `127.0.0.1:${7100 + n}`, // status, metrics, membership, backups
  clients: `127.0.0.1:${7200 + n}` // commands and queries from other processes
})
NodeRuntime.runMain(NodeRaft.launch(node))
