/** A node. The leader does one turn of the task after the other. */
import { Console, Effect, Layer } from "effect"
import { Leadership } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { nodeId, nodeOptions } from "../nodeOptions.ts"
import { Ticks } from "./Ticks.ts"

const Ticker = Leadership.layer("ticker", (token) =>
  Effect.gen(function* () {
    const ticks = yield* Ticks
    for (let turn = (yield* ticks.state()) + 1; ; turn++) {
      yield* ticks.Begin({ turn }, { token })
      // A real program does the task here.
      yield* Console.log(`turn ${turn} of ${nodeId}, token ${token}`)
      yield* Effect.sleep("500 millis")
    }
  })
)

const node = NodeRaft.layer(Ticks, nodeOptions("ticks"))
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Ticker, node)))
