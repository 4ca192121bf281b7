/**
 * Requests as effects: encodes the input, sends it through a router, and decodes the answer.
 */
import * as Effect from "effect/Effect"
import type { ProposalRequest, QueryConsistency } from "../ports/RaftClientTransport.ts"
import { fromReason, InvalidCommand, InvalidQuery, messageOf, type RaftError } from "../../RaftError.ts"
import type { RemoteMachine } from "../model/Machine.ts"
import type { BinaryCodec } from "../../BinaryCodec.ts"
import * as Spans from "../model/Spans.ts"
import * as SessionOperations from "../sessions/SessionOperations.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import type { Router } from "./Router.ts"

/** What a client needs of a state machine. */
export type Codecs<Command, Reply, Query, Answer> = Pick<
  RemoteMachine<Command, Reply, unknown, Query, Answer>,
  "name" | "command" | "reply" | "queries"
>

/** Sends a request that becomes a log entry, with the caller's span. */
const sendProposal = <A>(
  router: Router,
  request: (id: number) => ProposalRequest,
  { decode }: Pick<BinaryCodec<A>, "decode">
): Effect.Effect<A, RaftError> =>
  Effect.suspend(() => {
    const traceParent = Spans.toTraceParent(Spans.current())
    const traced = traceParent === undefined ? request : (id: number) => ({ ...request(id), traceParent })
    // If `decode` throws, the node runs another version of the state machine. This is a defect.
    return Effect.mapBoth(router.call(traced, false), { onFailure: fromReason, onSuccess: decode })
  })

const encodeCommand = <Command, Reply, Query, Answer>(
  machine: Codecs<Command, Reply, Query, Answer>,
  command: Command
) =>
  Effect.try({
    try: () => machine.command.encode(command),
    catch: (cause) => new InvalidCommand({ detail: messageOf(cause) })
  })

export const propose = <Command, Reply, Query, Answer>(
  router: Router,
  machine: Codecs<Command, Reply, Query, Answer>,
  command: Command
): Effect.Effect<Reply, RaftError> =>
  Effect.matchEffect(encodeCommand(machine, command), {
    onFailure: (reason) => Effect.fail(fromReason(reason)),
    onSuccess: (bytes) =>
      sendProposal(router, (id) => ({ _tag: "Propose", id, command: bytes }), machine.reply)
  })

export const query = <Command, Reply, Query, Answer>(
  router: Router,
  { name, queries }: Codecs<Command, Reply, Query, Answer>,
  query: Query,
  consistency: QueryConsistency
): Effect.Effect<Answer, RaftError> =>
  queries === undefined
    ? Effect.fail(fromReason(new InvalidQuery({ detail: `${name} does not support queries` })))
    : Effect.try({
        try: () => queries.query.encode(query),
        catch: (cause) => new InvalidQuery({ detail: messageOf(cause) })
      }).pipe(
        Effect.flatMap((bytes) =>
          router.call((id) => ({ _tag: "Query", id, consistency, query: bytes }), true)
        ),
        Effect.mapBoth({ onFailure: fromReason, onSuccess: queries.answer.decode })
      )

/**
 * A record whose answer is lost is not retried here. `Session` does that, because it knows whether an earlier attempt
 * may have been applied.
 */
export const makeSessions = <Command, Reply, Query, Answer>(
  router: Router,
  machine: Codecs<Command, Reply, Query, Answer>
): SessionOperations.SessionOperations<Command, Reply> =>
  SessionOperations.makeWith({
    open: sendProposal(router, (id) => ({ _tag: "OpenSession", id }), SessionRecord.answerCodec),
    send: (proposed) => {
      const record = SessionRecord.encode(proposed)
      return sendProposal(router, (id) => ({ _tag: "Session", id, record }), SessionRecord.answerCodec)
    },
    encode: (command) => encodeCommand(machine, command),
    decode: machine.reply.decode
  })
