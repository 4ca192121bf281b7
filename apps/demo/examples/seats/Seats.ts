import { HashMap, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"
import { find, NotHeld, Seat, SeatsV0, SeatTaken } from "./SeatsV0.ts"

export class Seats extends StateMachine.Service<Seats>()("app/Seats", {
  previous: SeatsV0,
  state: Schema.Struct({ seats: Schema.HashMap(Schema.String, Seat), refunds: Schema.Int }),
  migrate: ({ seats }) => ({ seats, refunds: 0 }),
  commands: {
    Hold: {
      payload: { id: Schema.String, user: Schema.String },
      error: SeatTaken,
      apply: (state, { id, user }, meta) => {
        if (HashMap.has(state.seats, id)) return { error: new SeatTaken() }
        meta.schedule("Release", { id }, { after: "10 minutes", key: id })
        return { state: { ...state, seats: HashMap.set(state.seats, id, { user, isSold: false }) } }
      }
    },
    Buy: {
      payload: { id: Schema.String, user: Schema.String },
      error: NotHeld,
      apply: (state, { id, user }, meta) => {
        const seat = find(state.seats, id)
        if (seat?.user !== user || seat.isSold) return { error: new NotHeld() }
        meta.cancel(id)
        return { state: { ...state, seats: HashMap.set(state.seats, id, { ...seat, isSold: true }) } }
      }
    },
    Release: {
      payload: { id: Schema.String },
      apply: (state, { id }) => ({ state: { ...state, seats: HashMap.remove(state.seats, id) } })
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
