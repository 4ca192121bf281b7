/**
 * Decides on whose behalf a remote client's request is made, and whether that caller may send a command.
 * `layers/AuthorizedChannel.ts` does the same for callers in the node's own process.
 *
 * A client calls either for itself, or for a web user, as a web server does. It _forwards_ a web user by
 * naming that user in the _envelope_ of the request, the headers before the encoded call (see `Envelope.ts`).
 * A client may name nobody else there. Its own identity comes from its certificate or login, and is added by
 * the node.
 */
import * as Effect from "effect/Effect"
import type { Caller } from "../../../Caller.ts"
import { InvalidCommand, type SpecificReason } from "../../../RaftError.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import * as Sender from "../../machines/model/Sender.ts"
import type { AppliedState } from "../../machines/model/AppliedState.ts"
import { sessionCall } from "../../machines/model/Handler.ts"
import type { ClientRequest, ProposalRequest } from "../ports/RaftClientTransport.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import * as Authorization from "../../machines/definition/Authorization.ts"
import { Kind } from "../../machines/model/EntryKinds.ts"

/**
 * Writes the client's identity into a command, a session's record, or a request for a stream. Other requests
 * are returned unchanged.
 */
export const withCaller = <Request extends ClientRequest>(request: Request, caller: Caller): Request => {
  if (request._tag === "Propose")
    return { ...request, command: Envelope.encode({ caller, body: request.command }) }
  if (request._tag === "Subscribe")
    return { ...request, request: Envelope.encode({ caller, body: request.request }) }
  if (request._tag === "Session") return { ...request, record: Envelope.addOwner(request.record, caller) }
  return request
}

/**
 * Checks the role and the `allow` rules for a request, to keep a denied command out of the log. The request
 * must be well-formed, and be as the client has sent it, without {@link withCaller}.
 *
 * Returns `undefined` if this node's current state allows it. Otherwise it returns an effect to run before
 * proposing, which fails if the request is refused. A denial by the current state is not final, because this
 * node may not yet have applied the command that grants the access. So that effect checks again after a
 * linearizable read.
 */
export const checkProposal = (
  node: RunningNode,
  replica: Replica,
  client: Caller,
  request: ProposalRequest
): Effect.Effect<void, SpecificReason> | undefined => {
  const { machine } = replica
  const envelope = parseCommand(request)
  const caller = findSender(client, envelope?.caller)
  if (caller === undefined) return Effect.fail(new InvalidCommand({ detail: onlyWebUsers }))
  // A request without a command opens, renews or closes a session, which the rules see as `sessionCall`.
  const decodeCall = envelope === undefined ? () => sessionCall : () => machine.command.decodeBody(envelope)
  const isRetry = () => replica.keys.has(envelope?.key, caller)
  const findRefusal = (view: AppliedState) =>
    Authorization.checkProposal(machine, view, caller, decodeCall, isRetry)
  // The first check is synchronous, so that allowed commands are proposed in the order of their arrival.
  if (findRefusal(replica.view()) === undefined) return undefined
  return Effect.flatMap(node.readForCaller(replica, findRefusal), (refusal) =>
    refusal === undefined ? Effect.void : Effect.fail(refusal)
  )
}

/** The detail of the error for a request for which {@link findSender} finds no sender. */
export const onlyWebUsers = "a client can name only a web user as the caller"

/**
 * On whose behalf a request is made. `named` is the caller in its envelope, if there is one. Returns
 * `undefined` if the client is not allowed to name that caller.
 */
export const findSender = (client: Caller, named: Sender.Sender | undefined): Sender.Sender | undefined => {
  if (named === undefined) return client
  // A client must not pose as another client, neither directly nor as the one that has forwarded a web user
  // (`via`).
  if (named.kind !== "web" || named.via !== undefined) return undefined
  // The web user is limited to the client's role, and the rules will also check that the client may forward
  // users. Neither applies to a client with the certificate of a node.
  return Sender.isChecked(client) ? { ...named, role: client.role, via: client } : named
}

/**
 * The envelope of the command in a well-formed request, without the session's header. It is `undefined` if
 * the request only opens, renews or closes a session.
 */
export const parseCommand = (request: ProposalRequest): Envelope.Envelope | undefined => {
  if (request._tag === "OpenSession") return undefined
  const bytes =
    request._tag === "Propose"
      ? request.command
      : Envelope.findCommand({ kind: Kind.Session, payload: request.record })
  return bytes && Envelope.parse(bytes)
}
