/**
 * State machines in their own data structure: the interface between the library and a replicated state.
 *
 * Most programs define a state machine with `StateMachine.Service`. Use this module for a large state with its own
 * memory layout, codecs or snapshots, such as the key-value store's. A node runs one {@link Instance}; `Raft.layer` and
 * `RaftClient.layer` take the class that {@link Service} returns.
 */
import * as Context from "effect/Context"
import type * as Schema from "effect/Schema"
import type { Raft } from "./Raft.ts"
import type { ClientOf, RaftClient, RemoteMachineClass } from "./RaftClient.ts"
import { type Instance, type RemoteMachine, verified } from "./model/Machine.ts"
import * as BinaryCodec from "../BinaryCodec.ts"

export { reducer } from "./machine/Reducer.ts"
export * from "./model/Machine.ts"

type PlainCodec<A, E> = Schema.ConstraintCodec<A, E>

/**
 * The queries that remote clients can send to a state machine. The codecs default to the binary encoding of the
 * schemas.
 */
export interface QueryOptions<View, Query, QueryE, Answer, AnswerE> {
  readonly query: PlainCodec<Query, QueryE>
  readonly answer: PlainCodec<Answer, AnswerE>
  readonly queryCodec?: BinaryCodec.BinaryCodec<Query>
  readonly answerCodec?: BinaryCodec.BinaryCodec<Answer>
  /** Reads the state. Synchronous; must not modify or keep the view. */
  readonly ask: (view: NoInfer<View>, query: NoInfer<Query>) => NoInfer<Answer>
}

/** Defines a state machine by its instances. The codecs default to the binary encoding of the schemas. */
export const Service =
  <Self>() =>
  <Command, CommandE, Reply, ReplyE, View, Query = never, QueryE = never, Answer = never, AnswerE = never>(
    name: string,
    options: {
      readonly command: PlainCodec<Command, CommandE>
      readonly reply: PlainCodec<Reply, ReplyE>
      /** `encode` must throw for each value that `decode` would refuse; {@link verified} makes sure of that. */
      readonly commandCodec?: BinaryCodec.BinaryCodec<Command>
      readonly replyCodec?: BinaryCodec.BinaryCodec<Reply>
      /** The highest version that this program supports, together with all lower ones. Default: 0. */
      readonly version?: number
      /** The version that introduced a command. Until the group runs it, the command is refused. Default: 0. */
      readonly sinceVersion?: (command: NoInfer<Command>) => number
      readonly queries?: QueryOptions<NoInfer<View>, Query, QueryE, Answer, AnswerE>
      readonly make: () => Instance<Command, Reply, View>
    }
  ): RemoteMachineClass<Self, Command, Reply, View, Query, Answer> =>
    makeClass<Self, Command, Reply, View, Query, Answer>({
      name,
      command: options.commandCodec ?? verified(BinaryCodec.fromSchema(options.command)),
      reply: options.replyCodec ?? BinaryCodec.fromSchema(options.reply),
      ...(options.version === undefined ? undefined : { version: options.version }),
      ...(options.sinceVersion === undefined ? undefined : { sinceVersion: options.sinceVersion }),
      make: options.make,
      ...(options.queries === undefined ? undefined : queryCodecs(options.queries))
    })

/** The codecs of a state machine's queries, and the function by which a node answers them. */
const queryCodecs = <View, Query, QueryE, Answer, AnswerE>(
  options: QueryOptions<View, Query, QueryE, Answer, AnswerE>
) => {
  const query = options.queryCodec ?? BinaryCodec.fromSchema(options.query)
  const answer = options.answerCodec ?? BinaryCodec.fromSchema(options.answer)
  return {
    queries: { query, answer },
    ask: (view: View, bytes: Uint8Array) => answer.encode(options.ask(view, query.decode(bytes)))
  }
}

/** The class of a state machine, with the keys of its services. */
export const makeClass = <Self, Command, Reply, View, Query, Answer>(
  machine: RemoteMachine<Command, Reply, View, Query, Answer>
): RemoteMachineClass<Self, Command, Reply, View, Query, Answer> =>
  class {
    static readonly machine = machine
    static readonly Raft = Context.Service<Self, Raft<Command, Reply, View>>(`${machine.name}/Raft`)
    static readonly Client = Context.Service<ClientOf<Self>, RaftClient<Command, Reply, Query, Answer>>(
      `${machine.name}/Client`
    )
  }
