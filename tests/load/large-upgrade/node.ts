/**
 * The program that `large-upgrade.faults.test.ts` starts for each node. Its arguments are the version of the
 * state machine in `Files.ts` (0 or 1), and the node's options as JSON.
 *
 * The environment variable `CACHE_MEBIBYTES` makes it fill that much of the heap, as an application's own
 * cache would. That leaves less memory for the upgrade.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Files, FilesV0 } from "./Files.ts"

const [version, optionsJson] = process.argv.slice(2)
const options = JSON.parse(optionsJson!) as NodeRaft.Options

// Unlike a Buffer, an array of doubles is stored in the heap. Each element takes eight bytes.
const makeMebibyte = () => Array.from({ length: (1024 * 1024) / 8 }, () => 0.5)
const cache = Array.from({ length: Number(process.env["CACHE_MEBIBYTES"] ?? 0) }, makeMebibyte)
// The global reference keeps the cache from being garbage collected.
Object.assign(globalThis, { cache })

NodeRuntime.runMain(
  version === "0"
    ? NodeRaft.launch(NodeRaft.layer(FilesV0, options))
    : NodeRaft.launch(NodeRaft.layer(Files, options))
)
