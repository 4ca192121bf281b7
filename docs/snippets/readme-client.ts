import { Console, Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Counter } from "./Counter.ts"

const program = Effect.gen(function* () {
  const counter = yield* Counter
  yield* Console.log(yield* counter.Increment({ by: 2 }))
})

const client = NodeRaft.layerClient(Counter, { endpoints: ["127.0.0.1:7201", "127.0.0.1:7202"] })
NodeRuntime.runMain(Effect.provide(program, client))
