/**
 * The state machine of a simulated run (see `SimulatedRun`). Its only command carries a word, which the page
 * shows in the logs. The page does not show the state, so that is merely the number of commands applied.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

export class Words extends StateMachine.Service<Words>()("recording/Words", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { word: Schema.String }, apply: (count) => ({ state: count + 1 }) } }
}) {}

/** Returns the word of a command, given the payload of its log entry. */
export const decodeWord = (payload: Uint8Array): string =>
  (Words.internals.machine.command.decode(payload) as StateMachine.CommandOf<typeof Words>).word
