import { HashMap, Option, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

/** A seat that is held or sold. Free seats are not stored. */
export const Seat = Schema.Struct({ user: Schema.String, isSold: Schema.Boolean })
type Seat = typeof Seat.Type

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}
export class NotHeld extends Schema.TaggedError<NotHeld>()("NotHeld", {}) {}

export const find = (seats: HashMap.HashMap<string, Seat>, id: string) =>
  Option.getOrUndefined(HashMap.get(seats, id))

export class SeatsV0 extends StateMachine.Service<SeatsV0>()("app/Seats", {
  state: Schema.Struct({ seats: Schema.HashMap(Schema.String, Seat) }),
  initial: { seats: HashMap.empty() },
  commands: {
    Hold: {
      payload: { id: Schema.String, user: Schema.String },
      error: SeatTaken,
      apply: ({ seats }, { id, user }, meta) => {
        if (HashMap.has(seats, id)) return { error: new SeatTaken() }
        meta.schedule("Release", { id }, { after: "10 minutes", key: `release/${id}` })
        return { state: { seats: HashMap.set(seats, id, { user, isSold: false }) } }
      }
    },
    Buy: {
      payload: { id: Schema.String, user: Schema.String },
      error: NotHeld,
      apply: ({ seats }, { id, user }, meta) => {
        const seat = find(seats, id)
        if (seat?.user !== user || seat.isSold) return { error: new NotHeld() }
        meta.cancel(`release/${id}`)
        return { state: { seats: HashMap.set(seats, id, { ...seat, isSold: true }) } }
      }
    },
    Release: {
      payload: { id: Schema.String },
      freesSpace: true, // may run even while the state is over its size quota
      apply: ({ seats }, { id }) => ({ state: { seats: HashMap.remove(seats, id) } })
    }
  },
  queries: {
    Get: {
      payload: { id: Schema.String },
      success: Schema.UndefinedOr(Seat),
      read: ({ seats }, { id }) => find(seats, id)
    }
  }
}) {}
