/** State machines for the tests of the layers below `StateMachine`: a reducer with a command, a reply and queries. */
import type * as Schema from "effect/Schema"
import * as Machine from "../src/internal/MachineClass.ts"
import type { RemoteMachineClass } from "../src/internal/RaftClient.ts"

export const Service =
  <Self>() =>
  <
    Command,
    CommandE,
    Reply,
    ReplyE,
    State,
    StateE,
    Query = never,
    QueryE = never,
    Answer = never,
    AnswerE = never
  >(
    name: string,
    {
      apply,
      initial,
      state,
      upgrade,
      ...options
    }: {
      readonly command: Schema.ConstraintCodec<Command, CommandE>
      readonly reply: Schema.ConstraintCodec<Reply, ReplyE>
      readonly state: Schema.ConstraintCodec<State, StateE>
      readonly initial: NoInfer<State>
      readonly version?: number
      readonly sinceVersion?: (command: NoInfer<Command>) => number
      readonly queries?: Machine.QueryOptions<NoInfer<State>, Query, QueryE, Answer, AnswerE>
      readonly upgrade?: (
        state: NoInfer<State>,
        versions: { readonly from: number; readonly to: number }
      ) => NoInfer<State>
      readonly apply: (
        state: State,
        command: Command,
        meta: Machine.ApplyMeta
      ) => { readonly state: NoInfer<State>; readonly reply: NoInfer<Reply> }
    }
  ): RemoteMachineClass<Self, Command, Reply, State, Query, Answer> =>
    Machine.Service<Self>()(name, {
      ...options,
      make: Machine.reducer<Command, Reply, State, StateE>({
        state,
        initial,
        apply,
        ...(upgrade !== undefined && { upgrade })
      })
    })
