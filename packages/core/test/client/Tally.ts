/** The state machine of the client tests: it counts, and has queries. */
import * as Schema from "effect/Schema"
import * as ReducerMachine from "../fixtures/ReducerMachine.ts"

export class Tally extends ReducerMachine.Service("test/Tally", {
  command: Schema.String.check(Schema.isMaxLength(20_000)),
  /** The number of commands, including this one. */
  reply: Schema.Int,
  state: Schema.Array(Schema.String),
  initial: [],
  apply: (all, command) => ({ state: [...all, command], reply: all.length + 1 }),
  queries: {
    query: Schema.TaggedUnion({ Count: {}, Times: { command: Schema.String } }),
    answer: Schema.Int,
    ask: (all, query) =>
      query._tag === "Count" ? all.length : all.filter((command) => command === query.command).length
  }
}) {}
