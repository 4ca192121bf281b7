/**
 * The program of one node in `runaway.faults.test.ts`, which runs it as a process. The node runs the SQL
 * machine `Numbers`. The only argument is the node's options, as JSON.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Numbers } from "./Numbers.ts"

const options = JSON.parse(process.argv[2]!) as NodeRaft.Options

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Numbers, options)))
