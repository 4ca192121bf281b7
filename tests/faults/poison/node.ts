/**
 * A program that runs one node for `poison-job.faults.test.ts`: `node.ts NODE_OPTIONS_AS_JSON`.
 *
 * The command `Upload` schedules 1,001 jobs. One of them is _poison_: each attempt kills the process that
 * runs it, as a photo might that crashes a native image library. The other 1,000 succeed.
 */
import { flushCompileCache } from "node:module"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

/** The photo whose job kills the process. Its number is also the key of that job. */
const poisonPhoto = 500

/** Only the schedule of jobs matters. The state never changes. */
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
    photo === poisonPhoto ? Effect.sync(() => process.kill(process.pid, "SIGKILL")) : Effect.sleep("5 millis")
})
const node = NodeRaft.layer(Photos, JSON.parse(process.argv[2]!) as NodeRaft.Options)
// Node writes its cache of compiled modules when it exits, but not when it is killed. Write the cache now, or
// each restart would compile all modules again.
flushCompileCache()
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(jobs, node)))
