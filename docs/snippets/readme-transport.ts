import { Console, Context, Effect, Layer, Schema } from "effect"
import { RaftStorage, StateMachine } from "@effect-raft/core"
import { TcpTransport } from "@effect-raft/transport-tcp"

class Name extends StateMachine.Service<Name>()("app/Name", {
  state: Schema.String,
  initial: "",
  commands: { Set: { payload: { to: Schema.String }, apply: (_, { to }) => ({ state: to }) } }
}) {}

const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

/** Starts a node, which runs until the scope closes, and returns its `Name` service. */
const startNode = (nodeId: "n1" | "n2" | "n3") =>
  Name.layer({ nodeId, members }).pipe(
    Layer.provide(TcpTransport.layer({ listen: members[nodeId] })),
    Layer.build,
    Effect.map(Context.get(Name))
  )

const program = Effect.gen(function* () {
  const [n1, n2] = yield* Effect.all([startNode("n1"), startNode("n2"), startNode("n3")])
  yield* n1.Set({ to: "ann" })
  yield* Console.log(yield* n2.state())
})

await program.pipe(Effect.scoped, Effect.provide(RaftStorage.layerMemory), Effect.runPromise)
