/** The members. Only the leader changes them, so other nodes forward such a call to its etcd API. */
import { Membership } from "@effect-raft/core/unstable"
import type { AnyRaftError } from "@effect-raft/core/RaftError"
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Effect from "effect/Effect"
import * as EtcdClient from "../../EtcdClient.ts"
import * as EtcdError from "../protocol/EtcdError.ts"
import type * as Methods from "../protocol/Methods.ts"
import { type Call, forwardedHeader, type Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, idOf, ofRaft } from "./Backend.ts"

type Change = "MemberAdd" | "MemberPromote" | "MemberRemove" | "MemberUpdate"

/** The attribute in which a node tells its peers the URL of its etcd API. */
const attribute = "etcd"

export interface Options {
  readonly url: () => string
  readonly tls: TlsFiles | undefined
}

export const make = (
  backend: Backend,
  access: Access,
  { tls, url }: Options
): Handlers<"MemberList" | Change> => {
  const { node } = backend
  const urlOf = (nodeId: string) => (nodeId === node.nodeId ? url() : node.attributesOf(nodeId)[attribute])

  const toResponse = (membership: Membership.Membership) => ({
    header: backend.clusterHeader(),
    members: Membership.allMembers(membership).map(({ address, id }) => ({
      ID: idOf(id),
      name: id,
      peerURLs: [`${tls === undefined ? "http" : "https"}://${address}`],
      clientURLs: [urlOf(id)].filter((known) => known !== undefined),
      isLearner: !Membership.isVoter(membership, id)
    }))
  })

  const nodeIdOf = (id: bigint) =>
    Effect.flatMap(node.status, ({ membership }) => {
      const member = Membership.allMembers(membership).find((one) => idOf(one.id) === id)
      return member === undefined ? Effect.fail(EtcdError.memberNotFound) : Effect.succeed(member.id)
    })

  const change = (made: Membership.MembershipChange) =>
    Effect.mapBoth(node.changeMembership(made), { onFailure: toEtcdError, onSuccess: toResponse })

  const atLeader =
    <Name extends Change>(
      name: Name,
      handle: (
        request: Methods.Request<Name>
      ) => Effect.Effect<Methods.ResponseInit<Name>, EtcdError.EtcdError>
    ) =>
    (request: Methods.Request<Name>, call: Call) =>
      Effect.gen(function* () {
        yield* access.requireRoot(call)
        const { leader } = yield* node.status
        if (leader === node.nodeId) return yield* handle(request)
        if (leader === null || call.isForwarded) return yield* EtcdError.noLeader
        const endpoint = urlOf(leader)
        if (endpoint === undefined)
          return yield* EtcdError.own(
            "FailedPrecondition",
            `the leader ${leader} has no known etcd API; use effect-raft member`
          )
        const client = yield* Effect.mapError(EtcdClient.make({ endpoint, tls }), ({ message }) =>
          EtcdError.own("Unavailable", message)
        )
        const metadata = { token: call.token, [forwardedHeader]: node.nodeId }
        return (yield* client.call(
          name,
          request as Methods.RequestInit<Name>,
          metadata
        )) as Methods.ResponseInit<Name>
      }).pipe(Effect.scoped)

  return {
    MemberList: Effect.fnUntraced(function* ({ linearizable }, call) {
      yield* access.requireUser(call)
      if (linearizable) yield* backend.read(() => undefined, "linearizable")
      return toResponse((yield* node.status).membership)
    }),
    MemberAdd: atLeader(
      "MemberAdd",
      Effect.fnUntraced(function* ({ isLearner, peerURLs }) {
        const { address, nodeId } = yield* parsePeer(peerURLs)
        if (nodeId === undefined) return yield* needsName
        // A voter that has no log yet would count for the quorum, so every new member begins as a learner.
        const response = yield* change({ _tag: "AddLearner", nodeId, address, autoPromote: !isLearner })
        return { ...response, member: response.members.find(({ name }) => name === nodeId) }
      })
    ),
    MemberPromote: atLeader("MemberPromote", ({ ID }) =>
      Effect.flatMap(nodeIdOf(ID), (nodeId) => change({ _tag: "Promote", nodeId }))
    ),
    MemberRemove: atLeader("MemberRemove", ({ ID }) =>
      Effect.flatMap(nodeIdOf(ID), (nodeId) => change({ _tag: "Remove", nodeId }))
    ),
    MemberUpdate: atLeader(
      "MemberUpdate",
      Effect.fnUntraced(function* ({ ID, peerURLs }) {
        const [nodeId, { address }, { membership }] = yield* Effect.all([
          nodeIdOf(ID),
          parsePeer(peerURLs),
          node.status
        ])
        const isSame = Membership.allMembers(membership).some(
          (one) => one.id === nodeId && one.address === address
        )
        return isSame ? toResponse(membership) : yield* change({ _tag: "Move", nodeId, address })
      })
    )
  }
}

/**
 * etcd learns the name of a member when that starts. Here the name is its identity, so it must be known
 * before.
 */
const needsName = EtcdError.own(
  "InvalidArgument",
  "expected the id of the new node in its peer URL, such as http://n4@10.0.0.4:7001"
)

const parsePeer = (urls: ReadonlyArray<string>) => {
  const [, nodeId, address] = /^https?:\/\/(?:([^@/]+)@)?([^@/]+:\d+)$/.exec(urls[0] ?? "") ?? []
  return address === undefined || urls.length > 1
    ? Effect.fail(EtcdError.known("InvalidArgument", "given member URLs are invalid"))
    : Effect.succeed({ nodeId, address })
}

const toEtcdError = (error: AnyRaftError): EtcdError.EtcdError => {
  if (error.reason._tag === "InvalidInput") return EtcdError.own("InvalidArgument", error.message)
  if (error.reason._tag !== "MembershipRejected") return ofRaft(error)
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
