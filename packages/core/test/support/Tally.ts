/** The state machine of the client tests: it counts, and has queries. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

export class Tally extends StateMachine.Service<Tally>()("test/Tally", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Append: {
      payload: { text: Schema.String.check(Schema.isMaxLength(20_000)) },
      /** The number of commands, including this one. */
      success: Schema.Int,
      apply: (all, { text }) => ({ state: [...all, text], success: all.length + 1 })
    }
  },
  queries: {
    Count: { success: Schema.Int, read: (all) => all.length },
    Times: {
      payload: { text: Schema.String },
      success: Schema.Int,
      read: (all, { text }) => all.filter((other) => other === text).length
    }
  }
}) {}
