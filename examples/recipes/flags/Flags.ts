/** Feature flags that running programs share. */
import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

const Flag = Schema.Struct({ value: Schema.Json, revision: Schema.Int })

/** The flag has a different revision than the command expected. */
export class Conflict extends Schema.TaggedError<Conflict>()("Conflict", { revision: Schema.Int }) {}

export class Flags extends StateMachine.Service<Flags>()("app/Flags", {
  state: Schema.Record(Schema.String, Flag),
  initial: {},
  commands: {
    /**
     * Sets a flag and returns its new revision. If `ifRevision` is given, the flag must still have that
     * revision. A flag that does not exist has revision 0.
     */
    Set: {
      payload: { key: Schema.String, value: Schema.Json, ifRevision: Schema.optionalKey(Schema.Int) },
      success: Schema.Int,
      error: Conflict,
      apply: (flags, { ifRevision, key, value }, { index }) => {
        const revision = flags[key]?.revision ?? 0
        if (ifRevision !== undefined && ifRevision !== revision) return { error: new Conflict({ revision }) }
        return { state: { ...flags, [key]: { value, revision: index } }, success: index }
      }
    }
  },
  queries: { All: { success: Schema.Record(Schema.String, Flag), read: (flags) => flags } }
}) {}
