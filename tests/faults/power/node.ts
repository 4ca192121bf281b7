/**
 * The program of one node in `cuts.power.test.ts`, which runs it as a process and simulates power cuts. Its
 * arguments are:
 *
 * 1. "sql" to run the SQL machine `Notes`, or "store" to run the key-value store.
 * 2. The node's options, as JSON.
 * 3. The directory of the archive, to which the cluster uploads its backups and its log, or "" for none.
 */
import * as Archive from "@effect-raft/archive/Archive"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Notes } from "./Notes.ts"

const [machineName, optionsJson, archiveDirectory] = process.argv.slice(2)
const machine = machineName === "sql" ? Notes : KvMachine
const options = {
  ...(JSON.parse(optionsJson!) as NodeRaft.Options),
  archive: archiveDirectory === "" ? undefined : Archive.make({ url: `file:${archiveDirectory}` })
}

NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer([machine], options)))
