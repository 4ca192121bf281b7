/**
 * etcd's service Cluster, which lists and changes the members.
 *
 * Only the leader can change the members, but etcd's clients send such a call to any node. So the other nodes
 * forward it to the leader's etcd API, as clients of that API, and pass on its response or error.
 *
 * etcd's terms map to ours as follows. A member's `name` is its node id, and its `ID` is a hash of that (see
 * `idOf`). Its _peer URL_ is the address at which the other nodes reach it, and its _client URL_ is that of
 * its etcd API.
 */
import { Membership } from "@effect-raft/core/unstable"
import type { AnyRaftError } from "@effect-raft/core/RaftError"
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Effect from "effect/Effect"
import * as EtcdClient from "../../EtcdClient.ts"
import * as EtcdError from "../protocol/EtcdError.ts"
import type * as Methods from "../protocol/Methods.ts"
import { type Call, forwardedHeader, type Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, idOf } from "./Backend.ts"
import { fromRaftError } from "./ErrorMapping.ts"

/** The methods that change the members. */
type ChangeMethod = "MemberAdd" | "MemberPromote" | "MemberRemove" | "MemberUpdate"

/** The name of the attribute in which a node tells its peers its client URL. */
const clientUrlAttribute = "etcd"

export interface Options {
  /** This node's client URL. It is a function, because the port may be known only once the server listens. */
  readonly url: () => string
  /** The node's certificate, with which it forwards calls to the leader; `undefined` without TLS. */
  readonly tls: TlsFiles | undefined
}

export const make = (
  backend: Backend,
  access: Access,
  { tls, url }: Options
): Handlers<"MemberList" | ChangeMethod> => {
  const { node } = backend

  /** It is `undefined` if the member has not connected to this node yet, or has not announced a URL. */
  const clientUrlOf = (nodeId: string) =>
    nodeId === node.nodeId ? url() : node.attributesOf(nodeId)[clientUrlAttribute]

  /** Every method of this service responds with the list of all members. */
  const toResponse = (membership: Membership.Membership) => ({
    header: backend.clusterHeader(),
    members: Membership.allMembers(membership).map(({ address, id }) => ({
      ID: idOf(id),
      name: id,
      peerURLs: [`${tls === undefined ? "http" : "https"}://${address}`],
      clientURLs: [clientUrlOf(id)].filter((clientUrl) => clientUrl !== undefined),
      isLearner: !Membership.isVoter(membership, id)
    }))
  })

  /** Finds the member that has this `ID` in etcd's API. */
  const nodeIdOf = (memberId: bigint) =>
    Effect.flatMap(node.status, ({ membership }) => {
      const member = Membership.allMembers(membership).find(({ id }) => idOf(id) === memberId)
      return member === undefined ? Effect.fail(EtcdError.memberNotFound) : Effect.succeed(member.id)
    })

  const changeMembers = (change: Membership.MembershipChange) =>
    Effect.mapBoth(node.changeMembership(change), { onFailure: toEtcdError, onSuccess: toResponse })

  /** Makes a handler that runs `handle` if this node is the leader, and otherwise forwards the call to it. */
  const atLeader =
    <Name extends ChangeMethod>(
      name: Name,
      handle: (
        request: Methods.Request<Name>
      ) => Effect.Effect<Methods.ResponseInit<Name>, EtcdError.EtcdError>
    ) =>
    (request: Methods.Request<Name>, call: Call) =>
      Effect.gen(function* () {
        // This check must come before forwarding. With TLS, the leader sees this node's certificate instead
        // of the client's, and a node's certificate may do everything.
        yield* access.requireRoot(call)
        const { leader } = yield* node.status
        if (leader === node.nodeId) return yield* handle(request)

        // A call is forwarded at most once, so that it cannot circle among nodes that disagree about who
        // leads.
        if (leader === null || call.isForwarded) return yield* EtcdError.noLeader
        const endpoint = clientUrlOf(leader)
        if (endpoint === undefined)
          return yield* EtcdError.own(
            "FailedPrecondition",
            `the leader ${leader} has not announced the URL of its etcd API, so the call cannot be forwarded. Change the members with "effect-raft member" instead`
          )
        // The connection serves only this call, and `Effect.scoped` closes it.
        const client = yield* Effect.mapError(EtcdClient.make({ endpoint, tls }), ({ message }) =>
          EtcdError.own("Unavailable", message)
        )
        const metadata = { token: call.token, [forwardedHeader]: node.nodeId }
        const response = yield* client.call(name, request as Methods.RequestInit<Name>, metadata)
        return response as Methods.ResponseInit<Name>
      }).pipe(Effect.scoped)

  return {
    MemberList: Effect.fnUntraced(function* ({ linearizable }, call) {
      yield* access.requireUser(call)
      // After a linearizable read, this node's log has every change of the members that was committed before.
      if (linearizable) yield* backend.read(() => undefined, "linearizable")
      return toResponse((yield* node.status).membership)
    }),
    MemberAdd: atLeader(
      "MemberAdd",
      Effect.fnUntraced(function* ({ isLearner, peerURLs }) {
        const { address, nodeId } = yield* parsePeerUrl(peerURLs)
        if (nodeId === undefined) return yield* missingNodeId
        // Every new member begins as a learner, because a voter would count towards the quorum before it has
        // the log. If the client has asked for a voter, the learner is promoted when it has caught up.
        const response = yield* changeMembers({
          _tag: "AddLearner",
          nodeId,
          address,
          autoPromote: !isLearner
        })
        return { ...response, member: response.members.find(({ name }) => name === nodeId) }
      })
    ),
    MemberPromote: atLeader("MemberPromote", ({ ID }) =>
      Effect.flatMap(nodeIdOf(ID), (nodeId) => changeMembers({ _tag: "Promote", nodeId }))
    ),
    MemberRemove: atLeader("MemberRemove", ({ ID }) =>
      Effect.flatMap(nodeIdOf(ID), (nodeId) => changeMembers({ _tag: "Remove", nodeId }))
    ),
    MemberUpdate: atLeader(
      "MemberUpdate",
      Effect.fnUntraced(function* ({ ID, peerURLs }) {
        const nodeId = yield* nodeIdOf(ID)
        const { address } = yield* parsePeerUrl(peerURLs)
        const { membership } = yield* node.status
        const hasThisAddress = Membership.allMembers(membership).some(
          (member) => member.id === nodeId && member.address === address
        )
        if (hasThisAddress) return toResponse(membership)
        return yield* changeMembers({ _tag: "Move", nodeId, address })
      })
    )
  }
}

/**
 * etcd's request to add a member has no name, because etcd learns the name when the new member starts. Our
 * membership identifies a node by its id, so the id must be known when the node is added. The client
 * therefore has to put it into the peer URL.
 */
const missingNodeId = EtcdError.own(
  "InvalidArgument",
  "expected the id of the new node in its peer URL, such as http://n4@10.0.0.4:7001"
)

/** Matches `http://HOST:PORT` and `http://NODE_ID@HOST:PORT`, also with `https`. */
const peerUrlPattern = /^https?:\/\/(?:([^@/]+)@)?([^@/]+:\d+)$/

/**
 * Returns the `HOST:PORT` of a peer URL, and its node id if it has one. etcd allows several peer URLs for a
 * member, but a node has one address, so the list must have exactly one.
 */
const parsePeerUrl = (urls: ReadonlyArray<string>) => {
  const [, nodeId, address] = peerUrlPattern.exec(urls[0] ?? "") ?? []
  return address === undefined || urls.length > 1
    ? Effect.fail(EtcdError.known("InvalidArgument", "given member URLs are invalid"))
    : Effect.succeed({ nodeId, address })
}

/**
 * Converts the error of a membership change to the one that etcd returns in the same situation, if it has
 * one.
 */
const toEtcdError = (error: AnyRaftError): EtcdError.EtcdError => {
  if (error.reason._tag === "InvalidInput") return EtcdError.own("InvalidArgument", error.message)
  if (error.reason._tag !== "MembershipRejected") return fromRaftError(error)
  switch (error.reason.rejection._tag) {
    case "AlreadyMember":
      return EtcdError.memberExists
    case "AddressTaken":
      return EtcdError.peerUrlExists
    case "NotAMember":
      return EtcdError.memberNotFound
    case "AlreadyVoter":
      return EtcdError.notLearner
    case "LearnerLags":
      return EtcdError.learnerNotReady
    case "QuorumUnreachable":
      return EtcdError.unhealthy
    default:
      return EtcdError.own("FailedPrecondition", error.message)
  }
}
