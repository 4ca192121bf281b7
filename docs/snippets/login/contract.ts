import { Schema } from "effect"

const payload = { seat: Schema.NonEmptyString.check(Schema.isMaxLength(40)) }

export const contract = {
  commands: { Hold: { payload }, Release: { payload } },
  queries: { MySeats: { success: Schema.Array(Schema.String) } }
}
