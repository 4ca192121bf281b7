/**
 * Lets Raft's application, the code that applies the committed entries, keep its own fields in two of Raft's
 * records: the metadata of a snapshot, and the identity of a store.
 */
import * as Schema from "effect/Schema"

/**
 * A value that can be written as JSON. Even the result of `JSON.parse` needs this check: "1e999" parses as
 * `Infinity`, which cannot be stored again. The type is `unknown` and not `Json`, so that the application can
 * use its own types for its fields.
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
