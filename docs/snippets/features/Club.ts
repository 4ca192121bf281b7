import { StateMachine } from "@effect-raft/core"
import { ClubV0 } from "./ClubV0.ts"
import { Notices } from "./Notices.ts"
import { stateV1 } from "./state.ts"

export class Club extends StateMachine.Service<Club>()("app/Club", {
  previous: ClubV0,
  state: stateV1,
  migrate: (state) => ({ ...state, notice: "" }),
  ...Notices
}) {}
