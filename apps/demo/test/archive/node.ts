/** A node of the small shop. The arguments: the archive's URL, and the node's options as JSON. */
import * as Archive from "@effect-raft/archive/Archive"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import { Shop } from "../rollout/Shop.ts"

const node = NodeRaft.layer(Shop, JSON.parse(process.argv[3]!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Archive.layer({ url: process.argv[2]! }), node)))
