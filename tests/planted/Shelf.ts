/**
 * `Shelf` is the small key-value state machine that the simulator runs when it hunts a planted bug (see
 * README.md). `ShelfWorkload.ts` has its clients.
 *
 * Every command replies with the key's previous text. So if a bug makes the states of two nodes differ, their
 * replies soon differ too.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "@effect-raft/core/StateMachine"

/** The reply to every command: the key's previous text, or `null` if it had none. */
const PreviousText = Schema.NullOr(Schema.String)

const keyAndValue = { key: Schema.String, value: Schema.String }

/** The state: the text of each key. */
export type Texts = Readonly<Record<string, string>>

const write = (texts: Texts, key: string, value: string) => ({
  state: { ...texts, [key]: value },
  success: texts[key] ?? null
})

export class Shelf extends StateMachine.Service<Shelf>()("test/Shelf", {
  state: Schema.Record(Schema.String, Schema.String),
  initial: {},
  commands: {
    Put: {
      payload: keyAndValue,
      success: PreviousText,
      apply: (texts, { key, value }) => write(texts, key, value)
    },
    /** Appends `value` to the key's text. A missing key counts as empty. */
    Append: {
      payload: keyAndValue,
      success: PreviousText,
      apply: (texts, { key, value }) => write(texts, key, (texts[key] ?? "") + value)
    },
    /** Compare-and-set: writes `value` if the key's text is `expected`. `null` expects a missing key. */
    Cas: {
      payload: { ...keyAndValue, expected: Schema.NullOr(Schema.String) },
      success: PreviousText,
      apply: (texts, { expected, key, value }) =>
        (texts[key] ?? null) === expected
          ? write(texts, key, value)
          : { state: texts, success: texts[key] ?? null }
    }
  }
}) {}

export type Command = StateMachine.CommandOf<typeof Shelf>
