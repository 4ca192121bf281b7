/** Runs one node. While it is the leader, it runs the task, turn after turn. */
import { Console, Effect, Layer } from "effect"
import { Leadership } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { nodeId, nodeOptions } from "../nodeOptions.ts"
import { Ticks } from "./Ticks.ts"

const Ticker = Leadership.layer("ticker", (token) =>
  Effect.gen(function* () {
    const ticks = yield* Ticks
    const lastTurn = yield* ticks.state()
    for (let turn = lastTurn + 1; ; turn++) {
      yield* ticks.Begin({ turn }, { token })
      // A real program does the task here.
      yield* Console.log(`turn ${turn} of ${nodeId}, token ${token}`)
      yield* Effect.sleep("500 millis")
    }
  })
)

const node = NodeRaft.layer(Ticks, nodeOptions("ticks"))
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Ticker, node)))
