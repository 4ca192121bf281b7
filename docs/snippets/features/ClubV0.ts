import { Contract, StateMachine } from "@effect-raft/core"
import { Billing } from "./Billing.ts"
import { Members } from "./Members.ts"
import { stateV0 } from "./state.ts"

export class ClubV0 extends StateMachine.Service<ClubV0>()("app/Club", {
  state: stateV0,
  initial: { members: [], invoices: 0 },
  ...Contract.merge(Members, Billing)
}) {}
