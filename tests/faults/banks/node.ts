/**
 * A program that runs one node of a bank, for `edited-handler.faults.test.ts`.
 *
 * Usage: `node.ts BINARY NODE_OPTIONS_AS_JSON`, where `BINARY` is a key of `banks` in `Banks.ts`.
 */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { banks, type Binary } from "./Banks.ts"

const [binary, optionsJson] = process.argv.slice(2) as [Binary, string]
const bank: StateMachine.Any = banks[binary]

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(bank, JSON.parse(optionsJson) as NodeRaft.Options)))
