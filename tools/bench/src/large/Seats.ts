/**
 * The state machine with which the scenarios `LargeState` and `StartCheck` build up a large in-memory state.
 * It is written as an ordinary application would write it, with an immutable `HashMap` of reserved seats.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"

/** A reserved seat. `at` is the time of the reservation, in milliseconds since the epoch. */
const Seat = Schema.Struct({ id: Schema.String, user: Schema.String, at: Schema.Finite })

export class Seats extends StateMachine.Service<Seats>()("bench/Seats", {
  state: Schema.HashMap(Schema.String, Seat),
  initial: HashMap.empty(),
  commands: {
    // Reserves one seat for each user. The seats have consecutive numbers, starting at `from`.
    Reserve: {
      payload: { from: Schema.Int, users: Schema.Array(Schema.String) },
      apply: (seats, { from, users }, { timestampMillis: at }) => ({
        state: users.reduce((state, user, offset) => {
          const id = `seat-${from + offset}`
          return HashMap.set(state, id, { id, user, at })
        }, seats)
      })
    }
  },
  queries: { Size: { success: Schema.Int, read: (seats) => HashMap.size(seats) } }
}) {}
