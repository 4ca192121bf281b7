import { Console, Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { SeatsV0 } from "./SeatsV0.ts"

const program = Effect.gen(function* () {
  const seats = yield* SeatsV0
  yield* seats.Hold({ id: "a1", user: "ann" })
  yield* Console.log("a1 is yours")
}).pipe(Effect.catchTag("SeatTaken", () => Console.log("a1 is taken")))

NodeRuntime.runMain(Effect.provide(program, NodeRaft.layerDev(SeatsV0)))
