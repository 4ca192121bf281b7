/** A node of `Numbers`. Its argument is the options as JSON. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Numbers } from "./Numbers.ts"

NodeRuntime.runMain(
  NodeRaft.launch(NodeRaft.layer(Numbers, JSON.parse(process.argv[2]!) as NodeRaft.Options))
)
