import { Console, Context, Effect, Layer } from "effect"
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { SeatsV0 } from "./SeatsV0.ts"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

/** Starts a node, and returns its service. The node runs until the Scope closes. */
const start = (nodeId: keyof typeof members) =>
  SeatsV0.layer({ nodeId, members }).pipe(Layer.build, Effect.map(Context.get(SeatsV0)))

const program = Effect.gen(function* () {
  const [n1, n2] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
  yield* n1.Hold({ id: "a1", user: "ann" })
  const seat = yield* n2.Get({ id: "a1" })
  yield* Console.log(`n2 says that ${seat?.user} holds a1`)
})

// Provided once, so that all three nodes are on the same network.
const memory = Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)
await program.pipe(Effect.scoped, Effect.provide(memory), Effect.runPromise)
