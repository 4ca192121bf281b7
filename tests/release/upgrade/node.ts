/**
 * The program that `MixedCluster.ts` starts for each node, from the checkout of either release. It runs the
 * state machines of `Machines.ts` and their jobs.
 *
 * The first argument only labels the process in the test's transcript. The second is the node's options as
 * JSON.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { machines, Memory, Sql } from "./Machines.ts"

const handlers = { Fail: () => Effect.fail("The mail server is down"), Hang: () => Effect.never }
/** `Hang` never ends, so a node that stops waits only 1 ms for its jobs. */
const jobOptions = { gracePeriod: "1 millis" } as const
const jobs = Layer.merge(Memory.layerJobs(handlers, jobOptions), Sql.layerJobs(handlers, jobOptions))
const node = NodeRaft.layer(machines, JSON.parse(process.argv[3]!) as NodeRaft.Options)

NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(jobs, node)))
