/** Two versions of a state machine. The second has a new required field and a new command. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashSet from "effect/HashSet"
import * as Schema from "effect/Schema"

const sold = Schema.HashSet(Schema.Int)
const payload = { seat: Schema.Int }

export class SeatsV0 extends StateMachine.Service<SeatsV0>()("test/Seats", {
  state: Schema.Struct({ sold }),
  initial: { sold: HashSet.empty() },
  commands: {
    Sell: { payload, apply: (state, { seat }) => ({ state: { sold: HashSet.add(state.sold, seat) } }) }
  }
}) {}

export class Seats extends StateMachine.Service<Seats>()("test/Seats", {
  previous: SeatsV0,
  state: Schema.Struct({ sold, refunds: Schema.Int }),
  migrate: (state) => ({ ...state, refunds: 0 }),
  commands: {
    Sell: {
      payload,
      apply: (state, { seat }) => ({ state: { ...state, sold: HashSet.add(state.sold, seat) } })
    },
    Refund: {
      payload,
      apply: (state, { seat }) => ({
        state: { sold: HashSet.remove(state.sold, seat), refunds: state.refunds + 1 }
      })
    }
  }
}) {}
