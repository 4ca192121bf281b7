/** A node of the application. Arguments: a label for its output, and the options as JSON. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { machines, Memory, Sql } from "./Machines.ts"

const handlers = { Fail: () => Effect.fail("The mail server is down"), Hang: () => Effect.never }
const options = { gracePeriod: 1 }
const jobs = Layer.merge(Memory.layerJobs(handlers, options), Sql.layerJobs(handlers, options))
const node = NodeRaft.layer(machines, JSON.parse(process.argv[3]!) as NodeRaft.Options)

NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(jobs, node)))
