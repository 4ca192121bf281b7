import { Console, Effect, Layer, Schema } from "effect"
import { Workflow } from "effect/workflow"
import { ClusterMachine, RaftRunner, Step } from "@effect-raft/workflows"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"

const Greeting = Workflow.make("Greeting", {
  payload: { name: Schema.String },
  success: Schema.String,
  idempotencyKey: ({ name }) => name
})

const GreetingLive = Greeting.toLayer(({ name }) =>
  Step.make("greet", Effect.as(Console.log("greeting"), `hello ${name}`), { success: Schema.String })
)

const node = NodeRaft.layer(ClusterMachine, {
  nodeId: "n1",
  members: { n1: "127.0.0.1:7001" },
  directory: "data/cluster"
})
// The runner executes the workflows, and stores their progress in the node. It has a port of its own.
const runner = Layer.provide(RaftRunner.layer({ runner: "127.0.0.1:7021" }), node)

const program = Effect.gen(function* () {
  const greeting = yield* Greeting.execute({ name: "ann" })
  yield* Console.log(greeting)
})
NodeRuntime.runMain(Effect.provide(program, Layer.provideMerge(GreetingLive, runner)))
