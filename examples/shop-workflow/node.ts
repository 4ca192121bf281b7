/**
 * One of the shop's three processes: `node node.ts n1 [BASE_PORT]`. A further one, such as n4, waits until it
 * is made a member.
 */
import { Layer } from "effect"
import { RaftRunner } from "@effect-raft/workflows"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { LoggingProviders } from "../shop/src/Jobs.ts"
import { App, machines } from "./App.ts"

const [nodeId = "n1", basePort = "7000"] = process.argv.slice(2)
const address = (offset: number) => `127.0.0.1:${Number(basePort) + offset}`
const nodeNumber = Number(nodeId.slice(1))
/** By default, n1 has the ports 7001 for Raft, 7011 for clients, 7021 for its runner and 7031 for HTTP. */
const ownAddress = (offset: number) => address(offset + nodeNumber)
const members = { n1: address(1), n2: address(2), n3: address(3) }

const node = NodeRaft.layer(machines, {
  nodeId,
  ...(nodeId in members ? { members } : { join: true, address: ownAddress(0) }),
  clients: ownAddress(10),
  http: ownAddress(30),
  directory: `data/shop/${nodeId}`
})

const runner = RaftRunner.layer({
  runner: ownAddress(20),
  keepFinished: "1 hour",
  // A crashed runner's payments move to another runner at once, or else when its locks expire.
  fastFailover: true,
  sharding: { shardLockExpiration: "6 seconds" }
})

const app = Layer.merge(App, Dashboard.layer).pipe(
  Layer.provide([runner, LoggingProviders]),
  Layer.provideMerge(node)
)
NodeRuntime.runMain(NodeRaft.launch(app))
