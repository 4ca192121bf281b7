/** A node of a bank. Arguments: the binary, and the options as JSON. */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { banks, type Binary } from "./Banks.ts"

const [binary, options] = process.argv.slice(2) as [Binary, string]
const bank: StateMachine.Any = banks[binary]

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(bank, JSON.parse(options) as NodeRaft.Options)))
