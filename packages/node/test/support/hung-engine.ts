/**
 * A program with a node whose storage engine hangs in `apply`, and cannot be interrupted. It sends itself
 * SIGTERM during that call. `on-disk.process.test.ts` checks that the process ends all the same.
 *
 * Usage: `node hung-engine.ts ADDRESS DIRECTORY`
 */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ListEngine } from "../../../../tests/support/fixtures/ListEngine.ts"

const address = process.argv[2]!
const directory = process.argv[3]!

const engine = new ListEngine()
// `during` runs at the start of each call of the engine.
engine.during = () => Effect.uninterruptible(Effect.never)
const node = NodeRaft.layerOnDisk({ nodeId: "n1", members: { n1: address }, directory })

const main = Effect.gen(function* () {
  // No command is needed, because the node also calls `apply` to store its position in the log.
  while (engine.count("apply") === 0) yield* Effect.sleep(10)
  process.kill(process.pid, "SIGTERM")
  return yield* Effect.never
})
NodeRuntime.runMain(
  NodeRaft.launch(Layer.provide(node, Layer.succeed(OnDiskStateMachine, engine.machine)), main)
)
