/** A node with 1,001 jobs, one of which ends its process. The argument is the node's options as JSON. */
import { flushCompileCache } from "node:module"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

class Photos extends StateMachine.Service<Photos>()("test/Photos", {
  state: Schema.Int,
  initial: 0,
  jobs: { Shrink: { payload: { photo: Schema.Int } } },
  commands: {
    Upload: {
      apply: (state, _, meta) => {
        for (let photo = 0; photo <= 1000; photo++) meta.schedule("Shrink", { photo }, { key: `${photo}` })
        return { state }
      }
    }
  }
}) {}

const jobs = Photos.layerJobs({
  Shrink: ({ photo }) =>
    photo === 500 ? Effect.sync(() => process.kill(process.pid, "SIGKILL")) : Effect.sleep("5 millis")
})
const node = NodeRaft.layer(Photos, JSON.parse(process.argv[2]!) as NodeRaft.Options)
// A killed process does not write its cache, and each restart would compile all modules again.
flushCompileCache()
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(jobs, node)))
