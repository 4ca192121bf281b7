/** Runs one node of the cluster that stores the flags: `node main.ts n1`. */
import { Console, Layer } from "effect"
import { Leadership } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { nodeId, nodeOptions } from "../nodeOptions.ts"
import { Flags } from "./Flags.ts"

// Prints which node is the leader. The flags work without this.
const Announcer = Leadership.layer("announcer", (token) =>
  Console.log(`${nodeId} is the leader, token ${token}`)
)
const node = NodeRaft.layer(Flags, nodeOptions("flags"))
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Announcer, node)))
