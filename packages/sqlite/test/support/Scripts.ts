/** A machine that runs the statements in its payload. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const method = { payload: { text: Schema.String }, success: Schema.String }

export const define = (...migrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Scripts">()("test/Scripts", {
    migrations,
    commands: {
      Run: {
        payload: method.payload,
        apply: (sql, { text }) => {
          for (const statement of text.split(";")) sql.execute(statement)
        }
      }
    },
    queries: { Ask: { ...method, read: (sql, { text }) => sql.executeArrays(text).rows.join(" ") } }
  })

/** Runs a test with the lines that its nodes log. */
export const withLog = <A, E, R>(test: (lines: Array<string>) => Effect.Effect<A, E, R>) => {
  const lines: Array<string> = []
  return Effect.provide(
    test(lines),
    Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
  )
}
