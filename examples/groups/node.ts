/** `node node.ts n1 0`: one group of one node. */
import { Layer } from "effect"
import { Groups } from "@effect-raft/core"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { addressOf, membersOf, nodeIds } from "./places.ts"
import { Tally, Votes } from "./Votes.ts"

const nodeId = process.argv[2] ?? "n1"
const index = Number(process.argv[3] ?? 0)

const node = NodeRaft.layer(Tally, {
  groupId: Groups.idOf(index, Votes.count),
  preferredLeader: Groups.preferredLeaderOf(index, nodeIds),
  http: addressOf("http", nodeId, index),
  clients: addressOf("clients", nodeId, index),
  directory: `data/votes/${nodeId}-${index}`,
  nodeId,
  members: membersOf(index)
})
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Dashboard.layer, node)))
