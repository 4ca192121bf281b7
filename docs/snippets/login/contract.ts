import { Schema } from "effect"

const seatPayload = { seat: Schema.NonEmptyString.check(Schema.isMaxLength(40)) }

export const contract = {
  commands: { Hold: { payload: seatPayload }, Release: { payload: seatPayload } },
  queries: { MySeats: { success: Schema.Array(Schema.String) } }
}
