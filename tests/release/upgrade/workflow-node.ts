/**
 * Like `node.ts`, but the node also runs the workflow in `Orders.ts`, and no jobs. The third argument is the
 * runner's address.
 *
 * The nodes share the folder that contains their data directories. They append each executed step to its file
 * `steps`, and the workflow has its bug until the file `fixed` exists.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as RaftRunner from "@effect-raft/workflows/RaftRunner"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { machines } from "./Machines.ts"
import * as Orders from "./Orders.ts"

const options = JSON.parse(process.argv[3]!) as NodeRaft.Options & { readonly directory: string }
const sharedFile = (name: string): string => NodePath.join(options.directory, "..", name)

const app = Orders.layer({
  onStep: (step) => NodeFs.appendFileSync(sharedFile("steps"), `${step}\n`),
  hasBug: () => !NodeFs.existsSync(sharedFile("fixed"))
}).pipe(
  Layer.provide(RaftRunner.layer({ runner: process.argv[4]! })),
  Layer.provideMerge(NodeRaft.layer([...machines, ClusterMachine], options))
)

NodeRuntime.runMain(NodeRaft.launch(app))
