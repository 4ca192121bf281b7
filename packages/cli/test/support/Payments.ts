/** A state machine whose backups lack a field. It has a file of its own for `archive export --module`. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

export const modulePath = import.meta.filename

/**
 * `Pay` stores its whole payload, although the state's Schema lacks the currency. It returns its log index.
 */
export class Payments extends StateMachine.Service<Payments>()("test/Payments", {
  state: Schema.Struct({ cents: Schema.Int }),
  initial: { cents: 0 },
  commands: {
    Pay: {
      payload: { cents: Schema.Int, currency: Schema.String },
      success: Schema.Int,
      apply: (_, payload, { index }) => ({ state: payload as { cents: number }, success: index })
    }
  }
}) {}
