/**
 * A node of either version of `Files.ts`. Arguments: the version, and the options as JSON. `CACHE_MEBIBYTES`
 * is how much of the heap the application holds for itself.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Files, FilesV0 } from "./Files.ts"

const [version, json] = process.argv.slice(2)
const options = JSON.parse(json!) as NodeRaft.Options

// An array of doubles lies in the heap, and takes eight bytes for each.
const makeMebibyte = () => Array.from({ length: 131_072 }, () => 0.5)
const cache = Array.from({ length: Number(process.env["CACHE_MEBIBYTES"] ?? 0) }, makeMebibyte)
Object.assign(globalThis, { cache })

NodeRuntime.runMain(
  version === "0"
    ? NodeRaft.launch(NodeRaft.layer(FilesV0, options))
    : NodeRaft.launch(NodeRaft.layer(Files, options))
)
