/** A node of an application. Arguments: "orders", "visits" or "both", and the options as JSON. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Orders, Visits } from "./Machines.ts"

const options = JSON.parse(process.argv[3]!) as NodeRaft.Options

const binaries = {
  orders: () => NodeRaft.launch(NodeRaft.layer(Orders, options)),
  visits: () => NodeRaft.launch(NodeRaft.layer(Visits, options)),
  both: () => NodeRaft.launch(NodeRaft.layer([Orders, Visits], options))
}

export type Binary = keyof typeof binaries

NodeRuntime.runMain(binaries[process.argv[2] as Binary]())
