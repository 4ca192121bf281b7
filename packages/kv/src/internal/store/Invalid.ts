/** The error for bytes that are not what they should be. */
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"

export const reject = (message: string): never => {
  throw new Schema.SchemaError(new SchemaIssue.InvalidValue({ message }))
}
