/** A node whose engine never finishes a write. It sends itself SIGTERM during that write. */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ListEngine } from "../../../../tests/support/fixtures/ListEngine.ts"

const engine = new ListEngine()
engine.during = () => Effect.uninterruptible(Effect.never)
const node = NodeRaft.layerOnDisk({
  nodeId: "n1",
  members: { n1: process.argv[2]! },
  directory: process.argv[3]!
})
const main = Effect.gen(function* () {
  while (engine.count("apply") === 0) yield* Effect.sleep(10)
  process.kill(process.pid, "SIGTERM")
  return yield* Effect.never
})
NodeRuntime.runMain(
  NodeRaft.launch(Layer.provide(node, Layer.succeed(OnDiskStateMachine, engine.machine)), main)
)
