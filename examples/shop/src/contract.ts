/** The commands and queries that a browser may call. This is the only file in `src` that the page imports. */
import * as Contract from "@effect-raft/core/Contract"
import * as Schema from "effect/Schema"

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}
/** The guest has tried to buy a seat without holding it. For example, the hold has expired. */
export class NotHeld extends Schema.TaggedError<NotHeld>()("NotHeld", {}) {}

const seat = Schema.NonEmptyString.check(Schema.isMaxLength(40))
/** How long a hold lasts. The default is the maximum, ten minutes. */
const seconds = Schema.optionalKey(Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 600 })))

/** A seat that is not free. */
export const Seat = Schema.Struct({
  seat,
  status: Schema.Literals(["held", "paying", "sold"]),
  isMine: Schema.Boolean
})

export const Order = Schema.Struct({
  orderId: Schema.Int,
  seat,
  status: Schema.Literals(["paying", "paid", "failed"])
})

export const seats = {
  commands: { Hold: { payload: { seat, seconds }, error: SeatTaken }, GiveBack: { payload: { seat } } },
  queries: { Seats: { success: Schema.Array(Seat) } }
}

export const orders = {
  // `Checkout` returns the id of the new order.
  commands: { Checkout: { payload: { seat }, success: Schema.Int, error: NotHeld } },
  queries: { Orders: { success: Schema.Array(Order) } }
}

export const contract = Contract.merge(seats, orders)
