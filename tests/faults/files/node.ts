/** A node of `Files`. Arguments: the version, and the options as JSON. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Files, UniqueFiles } from "./Files.ts"

const [version, json] = process.argv.slice(2)
const options = JSON.parse(json!) as NodeRaft.Options

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(version === "0" ? Files : UniqueFiles, options)))
