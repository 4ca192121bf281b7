/** The state machine for the tests of remote clients: a list of texts, with queries that count them. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

export class Tally extends StateMachine.Service<Tally>()("test/Tally", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Append: {
      payload: { text: Schema.String.check(Schema.isMaxLength(20_000)) },
      /** The number of texts in the list, including this one. */
      success: Schema.Int,
      apply: (texts, { text }) => ({ state: [...texts, text], success: texts.length + 1 })
    }
  },
  queries: {
    Count: { success: Schema.Int, read: (texts) => texts.length },
    /** How often this text has been appended. A command that was applied twice shows up here. */
    Times: {
      payload: { text: Schema.String },
      success: Schema.Int,
      read: (texts, { text }) => texts.filter((other) => other === text).length
    }
  }
}) {}
