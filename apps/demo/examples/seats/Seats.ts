import { HashMap, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"
import { find, isTaken, NotHeld, Seat, SeatsV0, SeatTaken } from "./SeatsV0.ts"

export class Seats extends StateMachine.Service<Seats>()("app/Seats", {
  previous: SeatsV0,
  state: Schema.Struct({ seats: Schema.HashMap(Schema.String, Seat), refunds: Schema.Int }),
  migrate: ({ seats }) => ({ seats, refunds: 0 }),
  commands: {
    Hold: {
      payload: { id: Schema.String, user: Schema.String },
      error: SeatTaken,
      apply: (state, { id, user }, meta) => {
        if (isTaken(find(state.seats, id), meta)) return { error: new SeatTaken() }
        const seat = { user, isSold: false, renewedMillis: meta.uptimeMillis }
        return { state: { ...state, seats: HashMap.set(state.seats, id, seat) } }
      }
    },
    Buy: {
      payload: { id: Schema.String, user: Schema.String },
      error: NotHeld,
      apply: (state, { id, user }, meta) => {
        const seat = find(state.seats, id)
        if (!isTaken(seat, meta) || seat.isSold || seat.user !== user) return { error: new NotHeld() }
        return { state: { ...state, seats: HashMap.set(state.seats, id, { ...seat, isSold: true }) } }
      }
    },
    Sweep: {
      apply: (state, _, meta) => ({
        state: { ...state, seats: HashMap.filter(state.seats, (seat) => isTaken(seat, meta)) }
      })
    },
    Refund: {
      payload: { id: Schema.String },
      success: Schema.Int,
      error: NotHeld,
      apply: ({ refunds, seats }, { id }) =>
        find(seats, id)?.isSold === true
          ? { state: { seats: HashMap.remove(seats, id), refunds: refunds + 1 }, success: refunds + 1 }
          : { error: new NotHeld() }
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
