import { StateMachine } from "@effect-raft/core"
import { Cron, Schema } from "effect"
import { stateV1 } from "./state.ts"

export const Notices = StateMachine.implement(
  { commands: { Announce: { payload: { notice: Schema.String } } } },
  {
    Announce: {
      allow: () => false,
      apply: (state, { notice }) => ({ state: { ...state, notice } })
    }
  },
  {
    state: stateV1,
    crons: { clearing: { cron: Cron.parseUnsafe("0 3 * * *"), run: "Announce", payload: { notice: "" } } }
  }
)
