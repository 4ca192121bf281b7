/**
 * Like `node.ts`, but the node runs the jobs of `Webhooks.ts` instead, and serves the dashboard.
 *
 * The nodes share the folder that contains their data directories. For each call of the job's handler, they
 * append a line to its file `calls`, with the delivery's label and their own id.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { machines } from "./Machines.ts"
import { Webhooks } from "./Webhooks.ts"

const options = JSON.parse(process.argv[3]!) as NodeRaft.Options & { readonly directory: string }
const callsFile = NodePath.join(options.directory, "../calls")

/** The wait outlasts the test, but fits into the ten minutes that an attempt may wait without counting. */
const busy = new StateMachine.RetryAfter({ message: "The receiver is busy", after: "9 minutes" })

const jobs = Webhooks.layerJobs(
  {
    Deliver: ({ isBusy, label }) =>
      Effect.suspend(() => {
        NodeFs.appendFileSync(callsFile, `${label} at ${options.nodeId}\n`)
        return isBusy ? Effect.fail(busy) : Effect.void
      })
  },
  { lanes: { Deliver: ({ lane }) => ({ key: lane }) } }
)
const node = NodeRaft.layer([...machines, Webhooks], options)

NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Layer.merge(jobs, Dashboard.layer), node)))
