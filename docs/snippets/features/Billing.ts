import { StateMachine } from "@effect-raft/core"
import { Cron } from "effect"
import { stateV0 } from "./state.ts"

export const Billing = StateMachine.implement(
  { commands: { Bill: {} } },
  {
    Bill: {
      allow: () => false,
      apply: (state) => ({ state: { ...state, invoices: state.invoices + state.members.length } })
    }
  },
  { state: stateV0, crons: { billing: { cron: Cron.parseUnsafe("* * * * *"), run: "Bill" } } }
)
