/** A node. Arguments: "store" or "sql", the options as JSON, and the directory of an archive, or "". */
import * as Archive from "@effect-raft/archive/Archive"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Notes } from "./Notes.ts"

const [machine, json, directory] = process.argv.slice(2)
const options = {
  ...(JSON.parse(json!) as NodeRaft.Options),
  archive: directory === "" ? undefined : Archive.make({ url: `file:${directory}` })
}

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer([machine === "sql" ? Notes : KvMachine], options)))
