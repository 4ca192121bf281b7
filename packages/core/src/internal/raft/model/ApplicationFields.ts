import * as Schema from "effect/Schema"

/** A struct to which the application may add fields with JSON values. Raft stores and sends those unread, so the application validates them. */
export const withApplicationFields = <const Fields extends Schema.Struct.Fields>(fields: Fields) =>
  Schema.StructWithRest(Schema.Struct(fields), [Schema.Record(Schema.String, Schema.Unknown)])
