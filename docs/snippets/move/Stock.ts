import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

export class Stock extends StateMachine.Service<Stock>()("app/Stock", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    Set: {
      payload: { item: Schema.String, count: Schema.Int },
      apply: (stock, { count, item }) => ({ state: { ...stock, [item]: count } })
    }
  }
}) {}
