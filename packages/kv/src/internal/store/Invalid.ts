/**
 * How the hand-written codecs of the key-value store, and the decoders of its snapshots, report invalid data.
 */
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"

/**
 * Throws a `SchemaError`, so that callers see the same kind of error as from a codec that is derived from a
 * Schema.
 */
export const reject = (message: string): never => {
  throw new Schema.SchemaError(new SchemaIssue.InvalidValue({ message }))
}
