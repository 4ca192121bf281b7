import { Schema } from "effect"
import { Groups, StateMachine } from "@effect-raft/core"

export class Tally extends StateMachine.Service<Tally>()("app/Tally", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    Vote: {
      payload: { song: Schema.String },
      apply: (votes, { song }) => ({
        state: { ...votes, [song]: Object.hasOwn(votes, song) ? votes[song]! + 1 : 1 }
      })
    }
  }
}) {}

export class Votes extends Groups.Service<Votes>()("app/Votes", { machine: Tally, count: 3 }) {}
