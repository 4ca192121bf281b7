import * as Schema from "effect/Schema"

/**
 * Not everything that `JSON.parse` returns can be stored again: "1e999" parses as `Infinity`. The type stays
 * open for the application's own types.
 */
const JsonValue = Schema.Unknown.check(
  Schema.makeFilter(Schema.is(Schema.Json), { expected: "a JSON value" })
)

/**
 * A struct to which the application may add fields with JSON values. Raft stores and sends those fields
 * without reading them, so the application must validate them.
 */
export const withApplicationFields = <const Fields extends Schema.Struct.Fields>(fields: Fields) =>
  Schema.StructWithRest(Schema.Struct(fields), [Schema.Record(Schema.String, JsonValue)])
