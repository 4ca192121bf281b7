/** The state machine of a simulated run: its commands are words, and its state is their number. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

export class Words extends StateMachine.Service<Words>()("recording/Words", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { word: Schema.String }, apply: (count) => ({ state: count + 1 }) } }
}) {}

/** The word in the payload of a command's log entry. */
export const decodeWord = (payload: Uint8Array): string =>
  (Words.internals.machine.command.decode(payload) as StateMachine.CommandOf<typeof Words>).word
