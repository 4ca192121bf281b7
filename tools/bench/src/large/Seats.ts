/** A machine as an application writes it, with a `HashMap` as its state. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"

const Seat = Schema.Struct({ id: Schema.String, user: Schema.String, at: Schema.Finite })

export class Seats extends StateMachine.Service<Seats>()("bench/Seats", {
  state: Schema.HashMap(Schema.String, Seat),
  initial: HashMap.empty(),
  commands: {
    Reserve: {
      payload: { from: Schema.Int, users: Schema.Array(Schema.String) },
      apply: (seats, { from, users }, { timestampMillis: at }) => ({
        state: users.reduce((state, user, n) => {
          const id = `seat-${from + n}`
          return HashMap.set(state, id, { id, user, at })
        }, seats)
      })
    }
  },
  queries: { Size: { success: Schema.Int, read: (seats) => HashMap.size(seats) } }
}) {}
