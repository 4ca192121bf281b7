import { Console, Context, Effect, Layer } from "effect"
import { RaftStorage } from "@effect-raft/core"
import { TcpTransport } from "@effect-raft/transport-tcp"
import { SeatsV0 } from "./SeatsV0.ts"

const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const start = (nodeId: keyof typeof members) =>
  SeatsV0.layer({ nodeId, members }).pipe(
    Layer.provide(TcpTransport.layer({ listen: members[nodeId] })),
    Layer.build,
    Effect.map(Context.get(SeatsV0))
  )

const program = Effect.gen(function* () {
  const [n1, n2] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
  yield* n1.Hold({ id: "a1", user: "ann" })
  const seat = yield* n2.Get({ id: "a1" })
  yield* Console.log(`n2 says that ${seat?.user} holds a1`)
})

await program.pipe(Effect.scoped, Effect.provide(RaftStorage.layerMemory), Effect.runPromise)
