/** A minimal state machine, for tests that need any one: its state is a number, to which `Add` adds. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

export class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
}) {}
