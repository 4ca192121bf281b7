/** The machine of the runs with several groups. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"

/** Counts its puts, so that one that is lost or applied twice shows. */
export class Store extends StateMachine.Service<Store>()("bench/Store", {
  state: Schema.Struct({ puts: Schema.Int, pairs: Schema.HashMap(Schema.String, Schema.String) }),
  initial: { puts: 0, pairs: HashMap.empty() },
  commands: {
    Put: {
      payload: { key: Schema.String, value: Schema.String },
      apply: ({ pairs, puts }, { key, value }) => ({
        state: { puts: puts + 1, pairs: HashMap.set(pairs, key, value) }
      })
    }
  }
}) {}

/** The argument of `GroupsProcess.ts`. */
export interface ProcessOptions {
  readonly nodeId: string
  readonly members: Readonly<Record<string, string>>
  readonly clients: string
  readonly directory: string
  /** The number of all groups, and those that this process runs. */
  readonly count: number
  readonly indexes: ReadonlyArray<number>
}
