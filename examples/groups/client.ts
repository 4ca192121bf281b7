/** `node client.ts 2` casts four votes in a cluster of two groups. */
import { Console, Effect } from "effect"
import { Groups } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { endpointsOf } from "./places.ts"
import { Tally } from "./Tally.ts"

const count = Number(process.argv[2] ?? 1)
class Votes extends Groups.Service<Votes>()("app/Votes", { machine: Tally, count }) {}

const program = Effect.gen(function* () {
  const votes = yield* Votes
  for (const song of ["Help", "Jolene", "Respect", "Help"]) yield* votes.forKey(song).Vote({ song })

  const votesForHelp = yield* votes.forKey("Help").Votes({ song: "Help" })
  yield* Console.log("votes for Help:", votesForHelp)

  const sizes = yield* Effect.forEach(votes.all, (group) => group.Size())
  yield* Console.log("songs in each group:", sizes)
})

const client = NodeRaft.layerClient(Votes, { endpoints: endpointsOf })
NodeRuntime.runMain(Effect.provide(program, client))
