import { Context, Effect, Layer, Schema } from "effect"
import { RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"

class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    },
    Reset: { apply: () => ({ state: 0 }) }
  },
  queries: {
    IsAbove: {
      payload: { limit: Schema.Int },
      success: Schema.Boolean,
      read: (total, { limit }) => total > limit
    }
  }
}) {}

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }
const node = (nodeId: string) =>
  Effect.map(Layer.build(Counter.layer({ nodeId, members })), Context.get(Counter))

const program = Effect.gen(function* () {
  const [n1, n2] = yield* Effect.all([node("n1"), node("n2"), node("n3")])
  console.log(yield* n1.Increment({ by: 2 }))
  console.log(yield* n2.state())
})

const memory = Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)
await program.pipe(Effect.scoped, Effect.provide(memory), Effect.runPromise)
