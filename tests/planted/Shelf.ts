/**
 * The machine under which the bugs are planted: texts under keys. Every command answers with what stood there
 * before, so that two nodes whose states differ soon answer differently.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "@effect-raft/core/StateMachine"

const Text = Schema.NullOr(Schema.String)

const written = { key: Schema.String, value: Schema.String }

export type Texts = Readonly<Record<string, string>>

const write = (texts: Texts, key: string, value: string) => ({
  state: { ...texts, [key]: value },
  success: texts[key] ?? null
})

export class Shelf extends StateMachine.Service<Shelf>()("test/Shelf", {
  state: Schema.Record(Schema.String, Schema.String),
  initial: {},
  commands: {
    Put: { payload: written, success: Text, apply: (texts, { key, value }) => write(texts, key, value) },
    /** Adds to the end; an absent key counts as empty. */
    Append: {
      payload: written,
      success: Text,
      apply: (texts, { key, value }) => write(texts, key, (texts[key] ?? "") + value)
    },
    /** Writes `value` where `expected` stands; `null` expects that there is nothing. */
    Cas: {
      payload: { ...written, expected: Text },
      success: Text,
      apply: (texts, { expected, key, value }) =>
        (texts[key] ?? null) === expected
          ? write(texts, key, value)
          : { state: texts, success: texts[key] ?? null }
    }
  }
}) {}

export type Command = StateMachine.CommandOf<typeof Shelf>
