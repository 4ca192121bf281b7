import * as CliError from "effect/cli/CliError"
import * as Schema from "effect/Schema"

/** The check failed or could not run. The command prints the message without a stack trace. */
export class CostError extends Schema.TaggedError<CostError>()("CostError", { message: Schema.String }) {
  override get [CliError.userMessage]() {
    return this.message
  }
}
