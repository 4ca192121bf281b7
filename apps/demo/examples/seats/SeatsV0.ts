import { HashMap, Option, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

export const Seat = Schema.Struct({
  user: Schema.String,
  isSold: Schema.Boolean,
  renewedMillis: Schema.Finite
})
export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}
export class NotHeld extends Schema.TaggedError<NotHeld>()("NotHeld", {}) {}

type Seat = typeof Seat.Type

/** Whether a seat is sold, or was held less than ten minutes ago. */
export const isTaken = (seat: Seat | undefined, meta: StateMachine.ApplyMeta): seat is Seat =>
  seat !== undefined && (seat.isSold || !StateMachine.hasLeaseEnded({ ...seat, ttlMillis: 600_000 }, meta))

export const find = (seats: HashMap.HashMap<string, Seat>, id: string) =>
  Option.getOrUndefined(HashMap.get(seats, id))

export class SeatsV0 extends StateMachine.Service<SeatsV0>()("app/Seats", {
  state: Schema.Struct({ seats: Schema.HashMap(Schema.String, Seat) }),
  initial: { seats: HashMap.empty() },
  commands: {
    Hold: {
      payload: { id: Schema.String, user: Schema.String },
      error: SeatTaken,
      apply: ({ seats }, { id, user }, meta) =>
        isTaken(find(seats, id), meta)
          ? { error: new SeatTaken() }
          : {
              state: {
                seats: HashMap.set(seats, id, { user, isSold: false, renewedMillis: meta.uptimeMillis })
              }
            }
    },
    Buy: {
      payload: { id: Schema.String, user: Schema.String },
      error: NotHeld,
      apply: ({ seats }, { id, user }, meta) => {
        const seat = find(seats, id)
        if (!isTaken(seat, meta) || seat.isSold || seat.user !== user) return { error: new NotHeld() }
        return { state: { seats: HashMap.set(seats, id, { ...seat, isSold: true }) } }
      }
    },
    Sweep: {
      apply: ({ seats }, _, meta) => ({
        state: { seats: HashMap.filter(seats, (seat) => isTaken(seat, meta)) }
      })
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
