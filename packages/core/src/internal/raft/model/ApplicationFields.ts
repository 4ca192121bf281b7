import * as Schema from "effect/Schema"

/** Not all that `JSON.parse` returns can be stored again: "1e999" is `Infinity`. The type stays open for the application's own. */
const JsonValue = Schema.Unknown.check(
  Schema.makeFilter(Schema.is(Schema.Json), { expected: "a JSON value" })
)

/** A struct to which the application may add fields with JSON values. Raft stores and sends those unread, so the application validates them. */
export const withApplicationFields = <const Fields extends Schema.Struct.Fields>(fields: Fields) =>
  Schema.StructWithRest(Schema.Struct(fields), [Schema.Record(Schema.String, JsonValue)])
