import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

export class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    }
  },
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}
