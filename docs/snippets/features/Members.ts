import { StateMachine } from "@effect-raft/core"
import { Schema } from "effect"
import { stateV0 } from "./state.ts"

export const Members = StateMachine.implement(
  { commands: { Join: { payload: { name: Schema.String } } } },
  {
    Join: {
      allow: (_state, { name }, caller) => name === caller.id,
      apply: ({ invoices, members }, { name }) => ({ state: { invoices, members: [...members, name] } })
    }
  },
  { state: stateV0 }
)
