import { HashMap, Option, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

const payload = { key: Schema.String, value: Schema.String }

export class Kv extends StateMachine.Service<Kv>()("app/Kv", {
  state: Schema.HashMap(Schema.String, Schema.String),
  initial: HashMap.empty(),
  commands: {
    Put: { payload, apply: (values, { key, value }) => ({ state: HashMap.set(values, key, value) }) },
    Append: {
      payload,
      apply: (values, { key, value }) => {
        const before = Option.getOrElse(HashMap.get(values, key), () => "")
        return { state: HashMap.set(values, key, before + value) }
      }
    }
  },
  queries: {
    Get: {
      payload: { key: Schema.String },
      success: Schema.NullOr(Schema.String),
      read: (values, { key }) => Option.getOrNull(HashMap.get(values, key))
    }
  }
}) {}
