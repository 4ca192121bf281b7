/** A SQL machine that runs whatever SQL a test sends to it, and a helper that captures what nodes log. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

const payload = { text: Schema.String }

/**
 * Defines the machine with these migrations.
 *
 * - `Run` executes the statements in its text. It splits them at every semicolon, even within a string.
 * - `Ask` runs one query, and returns its rows as text, such as `"1,a 2,b"` for two rows of two columns.
 */
export const define = (...migrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Scripts">()("test/Scripts", {
    migrations,
    commands: {
      Run: {
        payload,
        apply: (sql, { text }) => {
          for (const statement of text.split(";")) sql.execute(statement)
        }
      }
    },
    queries: {
      Ask: {
        payload,
        success: Schema.String,
        read: (sql, { text }) => sql.executeArrays(text).rows.join(" ")
      }
    }
  })

/** Runs a test, and gives it the lines that its nodes log. The array grows as they log more. */
export const withLog = <A, E, R>(test: (lines: Array<string>) => Effect.Effect<A, E, R>) => {
  const logs = LogCapture.make()
  return Effect.provide(test(logs.lines as Array<string>), logs.layer)
}
