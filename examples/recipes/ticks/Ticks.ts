/** Stores the number of the last turn that the task has begun. */
import { Schema } from "effect"
import { StateMachine } from "@effect-raft/core"

export class Ticks extends StateMachine.Service<Ticks>()("app/Ticks", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Begin: { payload: { turn: Schema.Int }, apply: (_, { turn }) => ({ state: turn }) }
  }
}) {}
