/** Checks the requests of a remote client, and of the web users that it forwards. */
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

/** Adds the caller to a command, a session's record, or a request for a stream. */
export const withCaller = <Request extends ClientRequest>(request: Request, caller: Caller): Request => {
  if (request._tag === "Propose")
    return { ...request, command: Envelope.encode({ caller, body: request.command }) }
  if (request._tag === "Subscribe")
    return { ...request, request: Envelope.encode({ caller, body: request.request }) }
  return request._tag === "Session"
    ? { ...request, record: Envelope.addOwner(request.record, caller) }
    : request
}

/**
 * `undefined` if the caller may send this valid request, which is as the client has sent it. Otherwise an
 * effect that checks again after a linearizable read, because this node may be behind, and fails if the
 * denial stands.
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
  const call = envelope === undefined ? () => sessionCall : () => machine.command.decodeBody(envelope)
  const isRetry = () => replica.keys.has(envelope?.key, caller)
  const check = (view: AppliedState) => Authorization.checkProposal(machine, view, caller, call, isRetry)
  // At once, so that commands keep their order.
  if (check(replica.view()) === undefined) return undefined
  return Effect.flatMap(node.readForCaller(replica, check), (refusal) =>
    refusal === undefined ? Effect.void : Effect.fail(refusal)
  )
}

export const onlyWebUsers = "a client can name only a web user as the caller"

/**
 * The web user that a client has `named`, limited to the client's role, or else the client. `undefined` if it
 * has named another client.
 */
export const findSender = (client: Caller, named: Sender.Sender | undefined): Sender.Sender | undefined => {
  if (named === undefined) return client
  if (named.kind !== "web" || named.via !== undefined) return undefined
  return Sender.isChecked(client) ? { ...named, role: client.role, via: client } : named
}

/** The command of a valid request, without its session. */
export const parseCommand = (request: ProposalRequest): Envelope.Envelope | undefined => {
  if (request._tag === "OpenSession") return undefined
  const bytes =
    request._tag === "Propose"
      ? request.command
      : Envelope.findCommand({ kind: Kind.Session, payload: request.record })
  return bytes && Envelope.parse(bytes)
}
