import { Console, Effect, Layer, Schema } from "effect"
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { FileStorage } from "@effect-raft/storage-file"

class Starts extends StateMachine.Service<Starts>()("app/Starts", {
  state: Schema.Int,
  initial: 0,
  commands: { Count: { success: Schema.Int, apply: (total) => ({ state: total + 1, success: total + 1 }) } }
}) {}

const node = Starts.layer({ nodeId: "n1", members: { n1: "memory:1" } }).pipe(
  Layer.provide(FileStorage.layer({ directory: "data/starts" })),
  Layer.provide(RaftTransport.layerMemory)
)
const program = Effect.gen(function* () {
  const starts = yield* Starts
  yield* Console.log(yield* starts.Count())
})
await program.pipe(Effect.provide(node), Effect.runPromise)
