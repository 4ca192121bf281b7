import { Schema } from "effect"

const channel = Schema.NonEmptyString.check(Schema.isMaxLength(40))
const text = Schema.NonEmptyString.check(Schema.isMaxLength(2000))
const optionalNatural = Schema.optionalKey(Schema.Natural)

export const Message = Schema.Struct({ id: Schema.Int, channel, author: Schema.String, text })
export type Message = typeof Message.Type

export const contract = {
  commands: {
    Send: { payload: { channel, text } },
    Delete: { payload: { channel, id: Schema.Int } }
  },
  queries: {
    Messages: {
      payload: { channel, after: optionalNatural, through: optionalNatural, limit: optionalNatural },
      success: Schema.Array(Message)
    },
    Search: { payload: { text }, success: Schema.Array(Message) }
  }
}
