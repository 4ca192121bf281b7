/** A state machine whose jobs have lanes. `webhook-node.ts` runs it, in either release. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

/** `label` identifies the delivery in the test. If `isBusy` is set, each call ends with a `RetryAfter`. */
const payload = { label: Schema.String, lane: Schema.String, isBusy: Schema.Boolean }

export class Webhooks extends StateMachine.Service<Webhooks>()("test/Webhooks", {
  state: Schema.Int,
  initial: 0,
  jobs: { Deliver: { payload } },
  commands: {
    Send: {
      payload,
      apply: (state, { isBusy, label, lane }, meta) => {
        meta.schedule("Deliver", { label, lane, isBusy })
        return { state }
      }
    }
  }
}) {}
