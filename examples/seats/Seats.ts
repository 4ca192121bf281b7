import { HashMap, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"
import { find, NotHeld, SeatsV0 } from "./SeatsV0.ts"

export class Seats extends StateMachine.Service<Seats>()("app/Seats", {
  previous: SeatsV0,
  commands: {
    Refund: {
      payload: { id: Schema.String },
      error: NotHeld,
      freesSpace: true,
      apply: ({ seats }, { id }) => {
        const seat = find(seats, id)
        if (seat === undefined || !seat.isSold) return { error: new NotHeld() }
        return { state: { seats: HashMap.remove(seats, id) } }
      }
    }
  }
}) {}
