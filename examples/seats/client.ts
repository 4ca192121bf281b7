import { Console, Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Seats } from "./Seats.ts"

const [id = "a1", user = "ann"] = process.argv.slice(2)

const program = Effect.gen(function* () {
  const seats = yield* Seats
  yield* seats.Hold({ id, user })
  yield* seats.Buy({ id, user })
  yield* Console.log(`${id} is sold to ${user}`)
}).pipe(Effect.catchTag("SeatTaken", () => Console.log(`${id} is taken`)))

// The `clients` addresses of the three nodes.
const endpoints = ["127.0.0.1:7201", "127.0.0.1:7202", "127.0.0.1:7203"]
NodeRuntime.runMain(Effect.provide(program, NodeRaft.layerClient(Seats, { endpoints })))
