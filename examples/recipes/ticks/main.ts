/** A node. The leader does one tick of the task after the other. */
import { Console, Effect, Layer } from "effect"
import { Leadership } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { nodeId, nodeOptions } from "../nodeOptions.ts"
import { Ticks } from "./Ticks.ts"

const Ticker = Leadership.layer("ticker", (token) =>
  Effect.gen(function* () {
    const ticks = yield* Ticks
    for (let tick = (yield* ticks.state()) + 1; ; tick++) {
      yield* ticks.Begin({ tick }, { token })
      // A real program does the task here.
      yield* Console.log(`tick ${tick} of ${nodeId}, token ${token}`)
      yield* Effect.sleep("500 millis")
    }
  })
)

const node = NodeRaft.layer(Ticks, nodeOptions("ticks"))
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Ticker, node)))
