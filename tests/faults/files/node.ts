/**
 * A program that runs one node of the state machine in `Files.ts`, for `sqlite-outages.faults.test.ts`.
 *
 * Usage: `node.ts RELEASE NODE_OPTIONS_AS_JSON`. Release 0 is `Files`, and release 1 is `UniqueFiles`, whose
 * migration fails.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Files, UniqueFiles } from "./Files.ts"

const [release, optionsJson] = process.argv.slice(2)
const options = JSON.parse(optionsJson!) as NodeRaft.Options

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(release === "0" ? Files : UniqueFiles, options)))
