/** A node of `Seats`. The arguments: the archive's URL, and the node's options as JSON. */
import * as Archive from "@effect-raft/archive/Archive"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import { Seats } from "./Seats.ts"

const node = NodeRaft.layer(Seats, JSON.parse(process.argv[3]!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Archive.layer({ url: process.argv[2]! }), node)))
