import { Console, Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { endpointsOf } from "./places.ts"
import { Votes } from "./Votes.ts"

const program = Effect.gen(function* () {
  const votes = yield* Votes
  for (const song of ["Help", "Jolene", "Respect", "Help"]) yield* votes.forKey(song).Vote({ song })
  const tallies = yield* Effect.forEach(votes.all, (group) => group.state(), { concurrency: "unbounded" })
  yield* Console.log(JSON.stringify(tallies))
})
NodeRuntime.runMain(Effect.provide(program, NodeRaft.layerClient(Votes, { endpoints: endpointsOf })))
