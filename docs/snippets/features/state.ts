import { Schema } from "effect"

export const stateV0 = Schema.Struct({ members: Schema.Array(Schema.String), invoices: Schema.Int })
export const stateV1 = Schema.Struct({ ...stateV0.fields, notice: Schema.String })
