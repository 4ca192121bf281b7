import { Schema } from "effect"

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", { seat: Schema.String }) {}

const seat = Schema.NonEmptyString.check(Schema.isMaxLength(40))

export const contract = {
  commands: { Hold: { payload: { seat }, error: SeatTaken } },
  queries: { HeldSeats: { success: Schema.Array(Schema.String) } }
}
